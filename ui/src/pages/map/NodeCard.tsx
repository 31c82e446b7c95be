// The content of a node: a service with its replicas, and during a rollout one lane per revision.

import { Box, Cloud, Globe, Split } from "lucide-react";
import type { MapNode, MapReplica } from "../../api/types";
import { percent } from "../../util/format";
import { CLIENTS, isRollingOut, nameOf, nodeTone, REPLICA_TONES, restingState, sharesOf } from "./model";

/** As many as fit on a card. */
const PIPS_MAX = 7;

function Pips({ replicas, count }: { replicas: MapReplica[]; count: number }) {
  const shown = replicas.slice(0, count > PIPS_MAX ? PIPS_MAX - 2 : PIPS_MAX);
  return (
    <span className="map-pips">
      {shown.map(({ name, state, balance }) => (
        <i
          key={name}
          className={`${state} tone-${balance?.condition === "slow" ? "warn" : REPLICA_TONES[state]}`}
          title={`${name}: ${balance?.reason ?? state}`}
        />
      ))}
      {count > shown.length && `+${count - shown.length}`}
    </span>
  );
}

/** The accessible name of a node. */
export function describeNode(node: MapNode): string {
  const { service } = node;
  if (!service) return node.id === CLIENTS ? nameOf(node.id) : `${nameOf(node.id)}, outside the fleet`;
  const resting = restingState(node);
  if (resting) return `${node.id}, ${resting}`;
  const shares = isRollingOut(node) ? sharesOf(node)?.shares : undefined;
  const lanes = shares?.map((share, lane) => `, revision ${node.revisions[lane]?.number} gets ${percent(100 * share)}`);
  return `${node.id}, ${service.state}, ${service.healthy} of ${service.desired} healthy${lanes?.join("") ?? ""}`;
}

export function NodeCard({ node }: { node: MapNode }) {
  const { service, revisions, replicas } = node;
  const Icon = isRollingOut(node) ? Split : service ? Box : node.id === CLIENTS ? Globe : Cloud;
  const shares = sharesOf(node)?.shares;
  const resting = restingState(node);
  return (
    <>
      <span className="map-head">
        <span className={`map-icon tone-${nodeTone(node)}`}>
          <Icon aria-hidden />
        </span>
        <strong>{service?.name ?? (node.id === CLIENTS ? "Clients" : nameOf(node.id))}</strong>
        {service && (
          <span className={`map-count tone-${nodeTone(node)}`}>
            {resting === "complete" ? service.desired : service.healthy}/{service.desired}
          </span>
        )}
        <span className="map-detail">
          <small>{service?.stack ?? "outside the fleet"}</small>
          {isRollingOut(node) ? (
            <small>{service?.state.replace("-", " ")}</small>
          ) : resting ? (
            <small>{resting}</small>
          ) : (
            <Pips replicas={replicas} count={revisions[0]?.containers ?? 0} />
          )}
        </span>
      </span>
      {isRollingOut(node) &&
        revisions.map((revision, lane) => (
          <span key={revision.number} className={`map-lane ${revision.is_current ? "map-new" : "map-old"}`}>
            <span>rev {revision.number}</span>
            <Pips
              replicas={replicas.filter((replica) => replica.revision === revision.number)}
              count={revision.containers}
            />
            <strong className={revision.load.failures_per_second > 0 ? "failing" : undefined}>
              {shares ? `${Math.round(100 * (shares[lane] ?? 0))}%` : "–"}
            </strong>
            <span className="meter">
              <span style={{ width: `${100 * (shares?.[lane] ?? 0)}%` }} />
            </span>
          </span>
        ))}
    </>
  );
}
