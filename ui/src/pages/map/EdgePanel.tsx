// The details of an edge: its rates, its ports and the trace of one of them.

import { ArrowRight } from "lucide-react";
import { useState } from "react";
import type { MapCounts, MapEdge } from "../../api/types";
import { Badge } from "../../components/Badge";
import { Picker } from "../../components/Field";
import { Facts } from "../../components/Page";
import { Notice } from "../../components/States";
import { count, relativeTime } from "../../util/format";
import { CLIENTS, EDGE_STATES, edgeState, mainPort, nameOf, perSecond, portName, portState } from "./model";
import { Figures, Panel } from "./Panel";
import { TraceView } from "./TraceView";
import type { Select } from "./types";

function totals(total: MapCounts): string {
  return Object.entries(total)
    .filter(([, value]) => value > 0)
    .map(([name, value]) => `${count(value)} ${name}`)
    .join(", ");
}

export function EdgePanel({ edge, select, close }: { edge: MapEdge; select: Select; close: () => void }) {
  // The ports are ordered by their rates, so the initial one is remembered to keep the trace from changing.
  const [wanted, setWanted] = useState(() => {
    const first = mainPort(edge);
    return first ? portName(first) : "";
  });
  const port = edge.ports.find((one) => portName(one) === wanted) ?? edge.ports[0];
  const [state, rate, idle] = [edgeState(edge), edge.per_second, edge.idle_seconds];
  const end = (id: string) => (
    <button type="button" className="map-link" onClick={() => select({ node: id })}>
      {nameOf(id)}
    </button>
  );
  const names = [...new Set(edge.ports.map(portName))].sort();
  return (
    <Panel
      title={
        <>
          {end(edge.from)} <ArrowRight aria-label="to" /> {end(edge.to)}
        </>
      }
      close={close}
    >
      <Figures
        figures={[
          ["Connections", perSecond(rate.allowed)],
          ["Failed", perSecond(rate.failed), rate.failed > 0 && "bad"],
          ["Denied", perSecond(rate.denied), rate.denied > 0 && "warn"],
        ]}
      />
      <Facts
        facts={{
          State: <Badge tone={EDGE_STATES[state].tone}>{EDGE_STATES[state].label}</Badge>,
          Port:
            port &&
            (names.length > 1 ? (
              <Picker label="Port" value={portName(port)} onChange={setWanted} options={names} />
            ) : (
              portName(port)
            )),
          "Container port": port?.published && port.port,
          Total: port && totals(port.total),
          Rule: port?.rule,
          "Last attempt":
            idle != null &&
            edge.from !== CLIENTS &&
            // eslint-disable-next-line react-hooks/purity -- Only the difference of the two times is displayed.
            relativeTime(new Date(Date.now() - 1000 * idle).toISOString(), Date.now()),
        }}
      />
      {port?.trace ? (
        <TraceView key={port.trace} query={port.trace} isFailing={portState(edge, port) === "failing"} />
      ) : (
        <Notice>A trace needs TCP, UDP or ICMP, a running client and an address to connect to.</Notice>
      )}
    </Panel>
  );
}
