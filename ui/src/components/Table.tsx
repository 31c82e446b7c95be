import { ArrowDown, ArrowUp, ChevronLeft, ChevronRight, SearchX } from "lucide-react";
import { useState, type ReactNode } from "react";
import { count, matches } from "../util/format";
import { Button } from "./Button";
import { Empty } from "./States";

export interface Column<T> {
  title: string;
  cell: (row: T) => ReactNode;
  /** Makes the column sortable. The filter searches these values. */
  value?: (row: T) => string | number;
  align?: "right";
  /** Hidden on a phone. */
  secondary?: boolean;
}

interface Props<T> {
  rows: T[];
  columns: Column<T>[];
  rowKey: (row: T) => string | number;
  filter?: string;
  pageSize?: number;
  empty: ReactNode;
}

const collator = new Intl.Collator("en", { numeric: true });

function compare(a: string | number, b: string | number): number {
  return typeof a === "number" && typeof b === "number" ? a - b : collator.compare(String(a), String(b));
}

/** Only one page of a list is rendered, so its length does not slow the browser down. */
export function usePage<T>(all: T[], size: number): [T[], ReactNode] {
  const [wanted, setPage] = useState(0);
  const last = Math.max(0, Math.ceil(all.length / size) - 1);
  const page = Math.min(wanted, last);
  const shown = all.slice(page * size, (page + 1) * size);
  const pager = last > 0 && (
    <nav className="pager" aria-label="Pages">
      {count(page * size + 1)}–{count(page * size + shown.length)} of {count(all.length)}
      <Button
        small
        icon={ChevronLeft}
        aria-label="Previous page"
        disabled={page === 0}
        onClick={() => setPage(page - 1)}
      />
      <Button
        small
        icon={ChevronRight}
        aria-label="Next page"
        disabled={page === last}
        onClick={() => setPage(page + 1)}
      />
    </nav>
  );
  return [shown, pager];
}

export function NoMatch() {
  return <Empty icon={SearchX} title="Nothing matches the filter" />;
}

export function Table<T>({ rows, columns, rowKey, filter, pageSize = 50, empty }: Props<T>) {
  const [sort, setSort] = useState({ title: "", sign: 1 });
  const text = (row: T) => columns.map((column) => column.value?.(row) ?? "").join(" ");
  const found = filter ? rows.filter((row) => matches(text(row), filter)) : [...rows];
  const sortValue = columns.find((column) => column.title === sort.title)?.value;
  if (sortValue) found.sort((a, b) => sort.sign * compare(sortValue(a), sortValue(b)));
  const [shown, pager] = usePage(found, pageSize);
  if (found.length === 0) return rows.length === 0 ? empty : <NoMatch />;

  const classOf = (column: Column<T>) => [column.align, column.secondary && "secondary"].filter(Boolean).join(" ");
  const heading = (column: Column<T>) => {
    const { title } = column;
    const isSorted = Boolean(title) && sort.title === title;
    const Arrow = sort.sign > 0 ? ArrowUp : ArrowDown;
    return (
      <th
        key={title}
        className={classOf(column)}
        aria-sort={isSorted ? (sort.sign > 0 ? "ascending" : "descending") : undefined}
      >
        {column.value ? (
          <button type="button" onClick={() => setSort({ title, sign: isSorted ? -sort.sign : 1 })}>
            {title}
            {isSorted && <Arrow aria-hidden />}
          </button>
        ) : (
          title || <span className="visually-hidden">Actions</span>
        )}
      </th>
    );
  };
  return (
    <>
      {/* The keyboard can scroll it only if something in it takes the focus. */}
      <div className="table" tabIndex={columns.some((column) => column.value && !column.secondary) ? undefined : 0}>
        <table>
          <thead>
            <tr>{columns.map(heading)}</tr>
          </thead>
          <tbody>
            {shown.map((row) => (
              <tr key={rowKey(row)}>
                {columns.map((column) => (
                  <td key={column.title} className={classOf(column)}>
                    {column.cell(row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {pager}
    </>
  );
}

/** A sortable column that shows its value as it is. */
export function textColumn<T>(
  title: string,
  value: (row: T) => string | number | null | undefined,
  rest: Partial<Column<T>> = {},
): Column<T> {
  return {
    title,
    value: (row) => value(row) ?? "",
    cell: (row) => ((value(row) ?? "") === "" ? <span className="muted">–</span> : value(row)),
    ...rest,
  };
}
