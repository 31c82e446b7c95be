// A table of one kind of API object, with buttons to add and remove them.

import { Plus, Trash2 } from "lucide-react";
import type { ReactNode } from "react";
import { api } from "../api/client";
import { useApi } from "../api/query";
import { DialogButton, type Fields } from "../components/Action";
import { Filter } from "../components/Field";
import { Card } from "../components/Page";
import { Empty, Loaded } from "../components/States";
import { Table, type Column } from "../components/Table";
import { useParam } from "../util/url";

interface Props<T> {
  title: string;
  url: string;
  /** Shown while the list is empty. */
  about: string;
  columns: Column<T>[];
  rowKey: (row: T) => string;
  rowActions: (row: T) => ReactNode;
  add: ReactNode;
}

export function ResourceList<T>({ title, url, about, columns, rowKey, rowActions, add }: Props<T>) {
  const [filter, setFilter] = useParam("q");
  const all: Column<T>[] = [...columns, { title: "", align: "right", cell: rowActions }];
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
      <Loaded read={useApi<T[]>(url)}>
        {(rows) => (
          <Table
            rows={rows}
            columns={all}
            rowKey={rowKey}
            filter={filter}
            empty={<Empty title={`No ${noun} yet`}>{about}</Empty>}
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
