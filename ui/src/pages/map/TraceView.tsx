// The path of one packet of an edge through the dataplane.

import { RefreshCw, Send } from "lucide-react";
import { useState } from "react";
import { useApi } from "../../api/query";
import type { Hop, Trace } from "../../api/types";
import { Badge, type Tone } from "../../components/Badge";
import { Button } from "../../components/Button";
import { Loaded, Notice } from "../../components/States";
import { capitalize, short } from "../../util/format";

const VERDICT_TONES: Record<string, Tone> = { delivered: "ok", dropped: "bad", refused: "bad" };
const LIVE_TONES: Record<string, Tone> = { answered: "ok", unconfirmed: "warn" };
const STAGES: Record<string, string> = {
  connect4: "socket",
  connect6: "socket",
  endpoint: "container interface",
  uplink_ingress: "uplink",
};

function Step({ hop }: { hop: Hop }) {
  return (
    <li className={`tone-${VERDICT_TONES[hop.verdict] ?? "info"}`}>
      <p>
        <strong>{hop.host}</strong> <span className="muted">{STAGES[hop.program] ?? hop.program}</span>
      </p>
      <p>{capitalize(hop.says)}</p>
      {hop.rule && <p className="muted">Rule: {hop.rule}</p>}
      {hop.differs && <Notice tone="warn">{hop.differs}</Notice>}
      {hop.steps.length > 0 && (
        <details>
          <summary>Packet and lookups</summary>
          <code>{hop.packet}</code>
          <ul>
            {hop.steps.map((step, index) => (
              <li key={index}>{step.says}</li>
            ))}
          </ul>
        </details>
      )}
    </li>
  );
}

/** `query` is that of /v1/trace. A trace sends nothing, unless the user asks for a real packet. */
export function TraceView({ query, isFailing }: { query: string; isFailing: boolean }) {
  const [isLive, setLive] = useState(false);
  const read = useApi<Trace>(`/v1/trace?${query}${isLive ? "&live=true" : ""}`, { once: true });
  const { data, isFetching } = read;
  const again = () => void read.refetch();
  const from = new URLSearchParams(query).get("from");
  return (
    <section className="map-trace" aria-label="Trace" aria-busy={isFetching}>
      <div className="row">
        <h3>Trace</h3>
        {data && <Badge tone={VERDICT_TONES[data.verdict] ?? "info"}>{data.verdict.replace("-", " ")}</Badge>}
        <span className="grow" />
        <Button
          small
          variant="ghost"
          icon={RefreshCw}
          aria-label="Trace again"
          onClick={isLive ? () => setLive(false) : again}
        />
      </div>
      <small>The path of a new connection from {from ?? "an example address outside the fleet"}.</small>
      <Loaded read={read}>
        {({ hops, verdict, live }) => (
          <>
            <ol>
              {hops.map((hop, index) => (
                <Step key={index} hop={hop} />
              ))}
            </ol>
            {live && (
              <Notice tone={LIVE_TONES[live.outcome] ?? "bad"}>
                Real packet: {live.message}
                {live.rtt_ms != null && ` (${short(live.rtt_ms)} ms)`}
              </Notice>
            )}
            {isFailing && verdict === "delivered" && !live && (
              <Notice tone="warn">
                The network delivers this packet. Check that every replica listens on the port.
              </Notice>
            )}
          </>
        )}
      </Loaded>
      {from && (
        <Button small icon={Send} onClick={isLive ? again : () => setLive(true)}>
          Send a real packet
        </Button>
      )}
    </section>
  );
}
