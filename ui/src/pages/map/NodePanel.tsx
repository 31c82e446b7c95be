// The details of a node: its load, the progress of a rollout, its replicas and its edges.

import { ArrowLeft, ArrowRight } from "lucide-react";
import { Link } from "react-router";
import type { MapEdge, MapLoad, MapNode } from "../../api/types";
import { Badge, StateBadge } from "../../components/Badge";
import { LinkButton } from "../../components/Button";
import { Notice } from "../../components/States";
import { bytes, percent, plural } from "../../util/format";
import { serviceState } from "../../util/states";
import { containerPage, servicePage } from "../../util/url";
import {
  EDGE_STATES,
  edgeId,
  edgeLabel,
  edgeState,
  isRollingOut,
  nameOf,
  perSecond,
  REPLICA_TONES,
  responseTime,
  sharesOf,
} from "./model";
import { Figures, Panel } from "./Panel";
import type { Select } from "./types";

/** A short timeline is not stretched beyond this many columns. */
const COLUMNS_MIN = 30;

function Timeline({ shares }: { shares: (number | null)[] }) {
  const known = shares.filter((share) => share !== null);
  const label = `The share of the new revision went from ${percent(100 * (known[0] ?? 0))} to ${percent(100 * (known.at(-1) ?? 0))}`;
  return (
    <div
      className="map-timeline"
      role="img"
      aria-label={label}
      style={{ gridTemplateColumns: `repeat(${Math.max(COLUMNS_MIN, shares.length)}, 1fr)` }}
    >
      {shares.map((share, index) => (
        <span key={index} className={share === null ? undefined : "map-old"}>
          <span className="map-new" style={{ height: `${100 * (share ?? 0)}%` }} />
        </span>
      ))}
    </div>
  );
}

function Rollout({ node, timeline }: { node: MapNode; timeline?: (number | null)[] }) {
  const split = sharesOf(node);
  return (
    <section className="map-section" aria-label="Traffic by revision">
      <h3>Traffic by revision</h3>
      {timeline && <Timeline shares={timeline} />}
      <small>{split ? `Share of ${split.basis} since you opened the map.` : "The service has no traffic."}</small>
      <ul>
        {node.revisions.map(({ number, is_current, image, serving, containers, load }, lane) => (
          <li key={number} className={is_current ? "map-new" : "map-old"}>
            <i className="map-swatch" />
            <span className="grow">
              <strong>Revision {number}</strong>{" "}
              <span className="muted">
                {serving} of {containers} serving
              </span>
              {image && <code>{image}</code>}
            </span>
            {load.failures_per_second > 0 && <Badge tone="bad">{perSecond(load.failures_per_second)} fail</Badge>}
            {split && <strong>{Math.round(100 * (split.shares[lane] ?? 0))}%</strong>}
          </li>
        ))}
      </ul>
    </section>
  );
}

function Replicas({ node }: { node: MapNode }) {
  const replicas = node.replicas.toSorted((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  const hidden = node.revisions.reduce((sum, revision) => sum + revision.containers, 0) - replicas.length;
  return (
    <section className="map-section" aria-label="Replicas">
      <h3>Replicas</h3>
      <ul>
        {replicas.map(({ name, host, revision, state, load, balance }) => (
          <li key={name}>
            <span className="grow">
              <Link to={containerPage(name)}>{name}</Link>{" "}
              <small>
                {host}
                {isRollingOut(node) && ` · rev ${revision}`}
                {balance?.share_percent != null && ` · ${percent(balance.share_percent)}`}
                {balance?.response_time_us != null && ` · ${responseTime(balance.response_time_us)}`}
              </small>
              {balance?.reason && <small className="map-reason">{balance.reason}</small>}
            </span>
            {state !== "serving" && <Badge tone={REPLICA_TONES[state]}>{state}</Badge>}
            {balance?.reason && <Badge tone="warn">{balance.condition.replace("-", " ")}</Badge>}
            {load.failures_per_second > 0 && <Badge tone="bad">{perSecond(load.failures_per_second)} fail</Badge>}
            <span className="muted">{perSecond(load.connections_per_second)}</span>
          </li>
        ))}
      </ul>
      {hidden > 0 && <small>And {plural(hidden, "more replica")}.</small>}
    </section>
  );
}

interface Props {
  node: MapNode;
  edges: MapEdge[];
  timeline?: (number | null)[];
  select: Select;
  close: () => void;
}

export function NodePanel({ node, edges, timeline, select, close }: Props) {
  const { service } = node;
  const sum = (field: keyof MapLoad) => node.revisions.reduce((total, revision) => total + revision.load[field], 0);
  const own = edges.filter((edge) => edge.from === node.id || edge.to === node.id);
  const reason = service?.change?.reason ?? service?.reason;
  return (
    <Panel
      title={
        <>
          {nameOf(node.id)} {service && <StateBadge state={serviceState(service)} />}
        </>
      }
      close={close}
    >
      {service && (
        <Figures
          figures={[
            sum("requests_per_second") > 0
              ? ["Requests", perSecond(sum("requests_per_second"))]
              : ["Connections", perSecond(sum("connections_per_second"))],
            ["Failed", perSecond(sum("failures_per_second")), sum("failures_per_second") > 0 && "bad"],
            ["Network", `${bytes(sum("bytes_per_second"))}/s`],
          ]}
        />
      )}
      {reason && <Notice tone="warn">{reason}</Notice>}
      {(isRollingOut(node) || timeline) && <Rollout node={node} timeline={timeline} />}
      {node.replicas.length > 0 && <Replicas node={node} />}
      {own.length > 0 && (
        <section className="map-section" aria-label="Connections">
          <h3>Connections</h3>
          <ul>
            {own.map((edge) => (
              <li key={edgeId(edge)}>
                {edge.to === node.id ? <ArrowLeft aria-label="from" /> : <ArrowRight aria-label="to" />}
                <button type="button" className="map-link grow" onClick={() => select({ edge: edgeId(edge) })}>
                  {nameOf(edge.to === node.id ? edge.from : edge.to)}
                </button>
                <Badge tone={EDGE_STATES[edgeState(edge)].tone}>{edgeLabel(edge)}</Badge>
              </li>
            ))}
          </ul>
        </section>
      )}
      {service && (
        <LinkButton small to={servicePage(node.id)}>
          Open the service
        </LinkButton>
      )}
    </Panel>
  );
}
