// The lines of the map. Width and the density of the moving dots grow with the rate.

import type { ServiceMap } from "../../api/types";
import type { Layout } from "./layout";
import { EDGE_STATES, edgeId, edgeState, sharesOf } from "./model";
import type { Select } from "./types";

/** More moving edges than this would slow down a phone. */
const ANIMATED_MAX = 120;

/** Each gap divides the distance of the animation in map.css, so that it repeats without a jump. */
function Dots({ path, level }: { path: string; level: number }) {
  const gap = [80, 48, 30, 20, 16][Math.min(4, Math.round(level * 4))];
  return <path className="map-dots" d={path} style={{ strokeDasharray: `0 ${gap}`, strokeWidth: 3.5 + 2 * level }} />;
}

/** From 0 for no traffic to 1 for a thousand connections per second. */
const levelOf = (rate: number) => Math.min(1, Math.log10(1 + rate) / 3);

interface Props {
  map: ServiceMap;
  layout: Layout;
  selected: string;
  isDimmed: (id: string) => boolean;
  select: Select;
}

export function Edges({ map, layout, selected, isDimmed, select }: Props) {
  return (
    <svg
      className={`map-lines${map.edges.length > ANIMATED_MAX ? " still" : ""}`}
      width={layout.width}
      height={layout.height}
      aria-hidden
    >
      <defs>
        {["neutral", "info", "warn", "bad"].map((tone) => (
          <marker
            key={tone}
            id={`map-arrow-${tone}`}
            className={`tone-${tone}`}
            markerUnits="userSpaceOnUse"
            markerWidth="10"
            markerHeight="10"
            refX="9"
            refY="5"
            orient="auto"
          >
            <path d="M0 0.5L9.5 5L0 9.5z" />
          </marker>
        ))}
      </defs>
      {map.edges.map((edge) => {
        const [id, state] = [edgeId(edge), edgeState(edge)];
        const { tone } = EDGE_STATES[state];
        const path = layout.edges.get(id)?.path ?? "";
        const level = levelOf(edge.per_second.allowed);
        return (
          <g
            key={id}
            className={`map-edge ${state} tone-${tone}`}
            data-dimmed={isDimmed(id)}
            data-selected={id === selected}
            onClick={() => select({ edge: id })}
          >
            <path className="map-halo" d={path} />
            <path
              className="map-line"
              d={path}
              style={{ strokeWidth: 1.5 + 4.5 * level }}
              markerEnd={layout.edges.get(id)?.endsAtFork ? undefined : `url(#map-arrow-${tone})`}
            />
            {["active", "failing", "audited"].includes(state) && <Dots path={path} level={level} />}
          </g>
        );
      })}
      {map.nodes.map((node) => {
        const fork = layout.forks.get(node.id);
        if (!fork) return null;
        const shares = sharesOf(node)?.shares;
        return (
          <g key={node.id} data-dimmed={isDimmed(node.id)}>
            {node.revisions.map((revision, lane) => {
              const [path = "", share = 0] = [fork.paths[lane], shares?.[lane]];
              return (
                <g key={revision.number} className={`map-fork ${revision.is_current ? "map-new" : "map-old"}`}>
                  <path className="map-line" d={path} style={{ strokeWidth: 1.5 + 10 * share }} />
                  {share > 0 && <Dots path={path} level={0.4 + 0.6 * share} />}
                </g>
              );
            })}
            <circle className="map-junction" cx={fork.at.x} cy={fork.at.y} r="5.5" />
          </g>
        );
      })}
    </svg>
  );
}
