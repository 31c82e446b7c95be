// The service map: live connections between services, joined with their deployments.

import { Ban, CircleCheck, Split, TriangleAlert, Waypoints } from "lucide-react";
import { useEffect, useState } from "react";
import { useApi } from "../../api/query";
import type { ServiceMap, Stack } from "../../api/types";
import { Picker } from "../../components/Field";
import { Card, Page } from "../../components/Page";
import { Empty, Loaded, Notice } from "../../components/States";
import { capitalize } from "../../util/format";
import { useParam } from "../../util/url";
import { Canvas, itemElement } from "./Canvas";
import { EdgePanel } from "./EdgePanel";
import { EdgeTable } from "./EdgeTable";
import {
  currentShare,
  EDGE_STATES,
  edgeId,
  edgeState,
  extendTimelines,
  filterMap,
  isProblem,
  isRollingOut,
  nameOf,
  type Timelines,
} from "./model";
import { NodePanel } from "./NodePanel";
import type { Select } from "./types";
import { useSize } from "./viewport";
import "./map.css";

const POLL_MS = 2000;
const HIGHLIGHTS_MAX = 4;
/** Below this width in pixels, the map runs from top to bottom. */
const WIDE_MIN = 640;

/** Shortcuts to the rollouts and problems on the map. */
function Highlights({ map, select }: { map: ServiceMap; select: Select }) {
  const rollouts = map.nodes.filter(isRollingOut).map((node) => {
    const [share, revision] = [currentShare(node), node.revisions.find(({ is_current }) => is_current)];
    const text =
      share !== null && revision
        ? `${Math.round(100 * share)}% on revision ${revision.number}`
        : node.service?.state.replace("-", " ");
    return { Icon: Split, tone: "info", name: node.id, text, target: { node: node.id } };
  });
  const problems = map.edges.filter(isProblem).map((edge) => {
    const { tone, label } = EDGE_STATES[edgeState(edge)];
    return {
      Icon: tone === "bad" ? TriangleAlert : Ban,
      tone,
      name: `${nameOf(edge.from)} → ${nameOf(edge.to)}`,
      text: label,
      target: { edge: edgeId(edge) },
    };
  });
  const all = [...rollouts, ...problems];
  return (
    <ul className="map-highlights" aria-label="Rollouts and problems">
      {all.slice(0, HIGHLIGHTS_MAX).map(({ Icon, tone, name, text, target }) => (
        <li key={name}>
          <button type="button" className={`tone-${tone}`} onClick={() => select(target)}>
            <Icon aria-hidden />
            <strong>{name}</strong> {text}
          </button>
        </li>
      ))}
      {all.length > HIGHLIGHTS_MAX && <li className="muted">and {all.length - HIGHLIGHTS_MAX} more</li>}
      {problems.length === 0 && (
        <li className="muted">
          <CircleCheck aria-hidden />
          No failing or denied connections are recorded right now
        </li>
      )}
    </ul>
  );
}

function Content({
  map,
  show,
  isTable,
  timelines,
}: {
  map: ServiceMap;
  show: string;
  isTable: boolean;
  timelines: Timelines;
}) {
  const [[nodeId, setNode], [selectedEdge, setEdge]] = [useParam("node"), useParam("edge")];
  const [ref, { width }] = useSize();
  const select: Select = ({ node = "", edge = "" }) => {
    // The panel is about to be replaced, and would take the focus with it.
    if (document.activeElement?.closest(".map-panel")) itemElement(node || edge)?.focus({ preventScroll: true });
    setNode(node);
    setEdge(edge);
  };
  const close = () => {
    itemElement(selectedEdge || nodeId)?.focus({ preventScroll: true });
    select({});
  };
  const shown = filterMap(map, show);
  const edge = map.edges.find((one) => edgeId(one) === selectedEdge);
  const node = edge ? undefined : map.nodes.find((one) => one.id === nodeId);
  const empty =
    map.nodes.length === 0 ? (
      <Empty icon={Waypoints} title="No services yet">
        Deploy a stack. Its services appear here, with their connections as they happen.
      </Empty>
    ) : (
      <Empty icon={CircleCheck} title={show === "active" ? "No new connections right now" : "No problems right now"} />
    );
  return (
    <div ref={ref} className="map-page" onKeyDown={(event) => event.key === "Escape" && close()}>
      {map.warnings.map((warning) => (
        <Notice key={warning} tone="warn">
          {capitalize(warning)}.
        </Notice>
      ))}
      {map.nodes.length > 0 && <Highlights map={map} select={select} />}
      <div className={`map-body${edge || node ? " open" : ""}`}>
        {shown.nodes.length === 0 ? (
          <Card>{empty}</Card>
        ) : isTable ? (
          <EdgeTable edges={shown.edges} select={select} />
        ) : (
          width > 0 && (
            <Canvas
              map={shown}
              selection={{ node: node?.id ?? "", edge: edge ? selectedEdge : "" }}
              select={select}
              isVertical={width < WIDE_MIN}
            />
          )
        )}
        {edge && <EdgePanel key={selectedEdge} edge={edge} select={select} close={close} />}
        {node && (
          <NodePanel
            key={node.id}
            node={node}
            edges={map.edges}
            timeline={timelines[node.id]?.shares}
            select={select}
            close={close}
          />
        )}
      </div>
    </div>
  );
}

export default function MapPage() {
  const [[stack, setStack], [show, setShow], [view, setView]] = [useParam("stack"), useParam("show"), useParam("view")];
  const stacks = useApi<Stack[]>("/v1/stacks").data?.map(({ name }) => name) ?? [];
  const read = useApi<ServiceMap>("/v1/map", { params: { stack }, everyMs: POLL_MS });
  const [timelines, setTimelines] = useState<Timelines>({});
  const { data, dataUpdatedAt } = read;
  useEffect(() => {
    // eslint-disable-next-line react-hooks/set-state-in-effect -- Each response adds one sample.
    if (data) setTimelines((before) => extendTimelines(before, data));
  }, [data, dataUpdatedAt]);
  const actions = (
    <>
      <Picker
        label="Stack"
        value={stack}
        onChange={setStack}
        options={[["", "All stacks"], ...new Set([...stacks, stack].filter(Boolean))]}
      />
      <Picker
        label="Connections"
        value={show}
        onChange={setShow}
        options={[
          ["", "Everything"],
          ["active", "Active now"],
          ["problems", "Problems"],
        ]}
      />
      <Picker
        label="View"
        value={view}
        onChange={setView}
        options={[
          ["", "Map"],
          ["table", "Table"],
        ]}
      />
    </>
  );
  return (
    <Page
      title="Service map"
      description="New connections per second, live. Select a connection to trace it."
      actions={actions}
    >
      <Loaded read={read}>
        {(map) => <Content key={stack} map={map} show={show} isTable={view === "table"} timelines={timelines} />}
      </Loaded>
    </Page>
  );
}
