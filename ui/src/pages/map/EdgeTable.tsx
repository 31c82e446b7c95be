// The edges of the map as a table.

import type { MapCounts, MapEdge } from "../../api/types";
import { Badge } from "../../components/Badge";
import { Card } from "../../components/Page";
import { Empty } from "../../components/States";
import { Table, textColumn, type Column } from "../../components/Table";
import { EDGE_STATES, edgeId, edgeState, nameOf, perSecond, portName } from "./model";
import type { Select } from "./types";

function rateColumn(title: string, field: keyof MapCounts): Column<MapEdge> {
  const value = (edge: MapEdge) => edge.per_second[field];
  return { title, value, cell: (edge) => perSecond(value(edge)), align: "right", secondary: true };
}

export function EdgeTable({ edges, select }: { edges: MapEdge[]; select: Select }) {
  const columns: Column<MapEdge>[] = [
    {
      title: "Connection",
      value: edgeId,
      cell: (edge) => (
        <button
          type="button"
          className="map-link"
          data-map-item={edgeId(edge)}
          onClick={() => select({ edge: edgeId(edge) })}
        >
          {nameOf(edge.from)} → {nameOf(edge.to)}
        </button>
      ),
    },
    textColumn("Ports", (edge) => edge.ports.map(portName).sort().join(", "), { secondary: true }),
    {
      title: "State",
      value: edgeState,
      cell: (edge) => <Badge tone={EDGE_STATES[edgeState(edge)].tone}>{EDGE_STATES[edgeState(edge)].label}</Badge>,
    },
    rateColumn("New", "allowed"),
    rateColumn("Failed", "failed"),
    rateColumn("Denied", "denied"),
  ];
  return (
    <Card flush>
      <Table rows={edges} columns={columns} rowKey={edgeId} empty={<Empty title="No connections recorded" />} />
    </Card>
  );
}
