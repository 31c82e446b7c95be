// The heaviest outside clients, and the blocks and block lists.

import { Ban } from "lucide-react";
import { api, withParams } from "../../api/client";
import { currentData, useApi, type Read } from "../../api/query";
import { useCan } from "../../api/session";
import type { Block, BlockList, Blocks, Client, Clients as ClientRows } from "../../api/types";
import { DialogButton, type Fields } from "../../components/Action";
import { Badge } from "../../components/Badge";
import { Input, Select, TextArea, type Option } from "../../components/Field";
import { Notices } from "../../components/States";
import { textColumn, type Column } from "../../components/Table";
import { Time } from "../../components/Values";
import { listEntries } from "../../util/blockList";
import { count } from "../../util/format";
import { path } from "../../util/url";
import { AddButton, ListCard, nameColumn, RemoveButton, timeColumn } from "../../widgets/ResourceList";

/** Each request makes every host read its connection table. */
const CLIENTS_INTERVAL_MS = 5000;
const CLIENTS_SHOWN = 100;
const PAGE_SIZE = 10;

const DURATIONS: Option[] = [
  ["3600", "1 hour"],
  ["86400", "1 day"],
  ["604800", "7 days"],
  ["2592000", "30 days"],
  ["", "No expiry"],
];

function countColumn<T>(title: string, value: (row: T) => number | null | undefined, secondary = false): Column<T> {
  return { title, secondary, align: "right", value: (row) => value(row) ?? 0, cell: (row) => count(value(row) ?? 0) };
}

export function Clients() {
  const canBlock = useCan()("manage");
  const clients = useApi<ClientRows>("/v1/clients", { params: { limit: CLIENTS_SHOWN }, everyMs: CLIENTS_INTERVAL_MS });
  const blocks = useApi<Blocks>("/v1/blocks", { params: { hits: true } });
  const unreachable = new Set([currentData(clients), currentData(blocks)].flatMap((data) => data?.unreachable ?? []));
  return (
    <>
      <Notices tone="warn" texts={[...unreachable].map((host) => `The counts exclude ${host}`)} />
      <HeaviestClients read={clients} canBlock={canBlock} />
      <SingleBlocks read={blocks} canBlock={canBlock} />
      <BlockLists read={blocks} canBlock={canBlock} />
    </>
  );
}

interface CardProps<T> {
  read: Read<T>;
  canBlock: boolean;
}

function HeaviestClients({ read, canBlock }: CardProps<ClientRows>) {
  return (
    <ListCard<ClientRows, Client>
      title="Heaviest clients"
      param="client"
      read={read}
      rows={({ clients }) => clients}
      rowKey={({ address, service, port }) => `${address} ${service} ${port}`}
      pageSize={PAGE_SIZE}
      about="Outside clients appear here while they use a published port."
      columns={[
        nameColumn("Client", (client) => client.address),
        textColumn("Service", (client) => (client.port === "" ? "blocked" : client.service), {
          cell: (client) => (client.port === "" ? <Badge tone="bad">blocked</Badge> : client.service),
        }),
        textColumn("Port", (client) => client.port, { secondary: true }),
        countColumn("Connections", (client) => client.connections, true),
        countColumn("New per second", (client) => client.new_per_s, true),
        countColumn("Rejected", (client) => client.rejected),
      ]}
      rowActions={({ address, is_blocked: isBlocked }) =>
        canBlock &&
        !isBlocked && (
          <DialogButton small variant="ghost" icon={Ban} title={`Block ${address}`} submit="Block" danger run={block}>
            <BlockFields network={address} />
          </DialogButton>
        )
      }
    />
  );
}

function block(fields: Fields) {
  return api.post("/v1/blocks", {
    network: fields("network"),
    duration_s: Number(fields("duration_s")) || undefined,
    reason: fields("reason"),
  });
}

function BlockFields({ network }: { network?: string }) {
  return (
    <>
      <Input
        label="Address or network"
        name="network"
        defaultValue={network}
        required
        hint="Every host drops its packets to published ports, also those of open connections."
      />
      <Select label="Duration" name="duration_s" options={DURATIONS} />
      <Input label="Reason" name="reason" maxLength={200} hint="Optional." />
    </>
  );
}

function SingleBlocks({ read, canBlock }: CardProps<Blocks>) {
  return (
    <ListCard<Blocks, Block>
      title="Blocks"
      param="block"
      read={read}
      rows={({ blocks }) => blocks}
      rowKey={(row) => row.network}
      pageSize={PAGE_SIZE}
      about="A block keeps a client away from all published ports and routes. It does not affect SSH or the API."
      columns={[
        nameColumn("Network", (row) => row.network),
        textColumn("Reason", (row) => row.reason),
        countColumn("Hits", (row) => row.hits),
        textColumn("Expires", (row) => row.expires ?? "never", {
          cell: (row) => (row.expires ? <Time time={row.expires} /> : "never"),
        }),
        textColumn("Added by", (row) => row.by, { secondary: true }),
      ]}
      rowActions={({ network }) =>
        canBlock && (
          <RemoveButton name={network} url={withParams("/v1/blocks", { network })}>
            Its clients can connect again, unless another block or a list covers them.
          </RemoveButton>
        )
      }
      add={
        canBlock && (
          <AddButton title="Add block" run={block}>
            <BlockFields />
          </AddButton>
        )
      }
    />
  );
}

async function importList(fields: Fields) {
  const networks = listEntries(fields("networks"));
  if (networks.length === 0) throw new Error("The list contains no networks.");
  return api.put(path`/v1/block-lists/${fields("name")}`, { networks });
}

function BlockLists({ read, canBlock }: CardProps<Blocks>) {
  return (
    <ListCard<Blocks, BlockList>
      title="Block lists"
      param="list"
      read={read}
      rows={({ lists }) => lists}
      rowKey={(list) => list.name}
      pageSize={PAGE_SIZE}
      about="A list blocks many networks under one name, and is replaced as a whole."
      columns={[
        nameColumn("Name", (list) => list.name),
        countColumn("Networks", (list) => list.networks),
        countColumn("Hits", (list) => list.hits),
        timeColumn("Imported", (list) => list.updated),
        textColumn("Imported by", (list) => list.by, { secondary: true }),
      ]}
      rowActions={({ name }) =>
        canBlock && (
          <RemoveButton name={name} url={path`/v1/block-lists/${name}`}>
            Its clients can connect again, unless a block or another list covers them.
          </RemoveButton>
        )
      }
      add={
        canBlock && (
          <AddButton title="Import list" run={importList}>
            <Input label="Name" name="name" required hint="A list of the same name is replaced." />
            <TextArea
              label="Networks"
              name="networks"
              rows={8}
              required
              hint="One address or network per line. Comments start with # or ;."
            />
          </AddButton>
        )
      }
    />
  );
}
