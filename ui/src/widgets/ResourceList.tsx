// A table of one kind of API object, with buttons to add and remove them.

import { Plus, Trash2 } from "lucide-react";
import type { ReactNode } from "react";
import { api } from "../api/client";
import { useApi, type Read } from "../api/query";
import { DialogButton, type Fields } from "../components/Action";
import { Button } from "../components/Button";
import { Dialog } from "../components/Dialog";
import { Filter } from "../components/Field";
import { Card } from "../components/Page";
import { Empty, Loaded, Notice } from "../components/States";
import { Table, textColumn, type Column } from "../components/Table";
import { Copyable, Time } from "../components/Values";
import { useParam } from "../util/url";

interface Props<T> {
  title: string;
  /** Shown while the list is empty. */
  about: string;
  columns: Column<T>[];
  rowKey: (row: T) => string;
  rowActions?: (row: T) => ReactNode;
  add?: ReactNode;
  /** The filter's name in the query string. Each list of a page needs its own. */
  param?: string;
  pageSize?: number;
}

export function ResourceList<T>({ url, ...list }: Props<T> & { url: string }) {
  return <ListCard {...list} read={useApi<T[]>(url)} rows={(rows) => rows} />;
}

/** A list whose rows are derived from a response. */
export function ListCard<D, T>(props: { read: Read<D>; rows: (data: D) => T[] } & Props<T>) {
  const { title, read, rows, about, columns, rowKey, rowActions, add, param = "q", pageSize } = props;
  const [filter, setFilter] = useParam(param);
  const all: Column<T>[] = rowActions ? [...columns, { title: "", align: "right", cell: rowActions }] : columns;
  const noun = title.replace(/^[A-Z](?=[a-z])/, (letter) => letter.toLowerCase());
  return (
    <Card
      title={title}
      actions={
        <>
          <Filter label={`Filter ${noun}`} value={filter} onChange={setFilter} />
          {add}
        </>
      }
      flush
    >
      <Loaded read={read}>
        {(data) => (
          <Table
            rows={rows(data)}
            columns={all}
            {...{ rowKey, filter, pageSize }}
            empty={<Empty title={`No ${noun}`}>{about}</Empty>}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function AddButton({
  title,
  run,
  children,
}: {
  title: string;
  run: (fields: Fields) => Promise<unknown>;
  children: ReactNode;
}) {
  return (
    <DialogButton variant="primary" icon={Plus} label={title} title={title} submit="Save" run={run}>
      {children}
    </DialogButton>
  );
}

/** The children describe the consequences. */
export function RemoveButton({
  name,
  url,
  verb = "Remove",
  children,
}: {
  name: string;
  url: string;
  verb?: string;
  children: ReactNode;
}) {
  return (
    <DialogButton
      small
      variant="ghost"
      icon={Trash2}
      title={`${verb} ${name}`}
      submit={verb}
      danger
      done={`${verb}d ${name}`}
      run={() => api.delete(url)}
    >
      <p>{children}</p>
    </DialogButton>
  );
}

export function nameColumn<T>(title: string, name: (row: T) => string): Column<T> {
  return { title, value: name, cell: (row) => <span className="name">{name(row)}</span> };
}

export function timeColumn<T>(title: string, time: (row: T) => string, secondary = true): Column<T> {
  return { title, secondary, value: time, cell: (row) => <Time time={time(row)} /> };
}

const USERS_SHOWN = 3;

export function usedByColumn<T extends { used_by: string[] }>(secondary = false): Column<T> {
  const shown = ({ used_by: names }: T) => {
    const rest = names.length - USERS_SHOWN;
    return names.slice(0, USERS_SHOWN).join(", ") + (rest > 0 ? ` and ${rest} more` : "");
  };
  return textColumn("Used by", shown, { secondary, value: (row) => row.used_by.join(" ") });
}

/** Shows a credential that the server returns only once. */
export function CredentialDialog(props: { title: string; noun: string; text: string; onClose: () => void }) {
  return (
    <Dialog title={props.title} onClose={props.onClose}>
      <div className="dialog-body">
        <Notice tone="warn">Copy the {props.noun} now. It cannot be shown again.</Notice>
        <Copyable text={props.text} />
      </div>
      <footer>
        <Button variant="primary" onClick={props.onClose}>
          Done
        </Button>
      </footer>
    </Dialog>
  );
}
