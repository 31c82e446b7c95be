import { CircleAlert, CircleCheck, TriangleAlert } from "lucide-react";
import { useState } from "react";
import { Link } from "react-router-dom";
import type { FleetStatus, StatusProblem } from "../../api/types";
import { Badge } from "../../components/Badge";
import { Card } from "../../components/Page";
import { Message, Notice } from "../../components/States";
import { capitalize, count } from "../../util/format";
import { path, servicePage } from "../../util/url";

export const SEVERITY_TONES = { ok: "ok", warning: "warn", critical: "bad" } as const;
const SEVERITY_ICONS = { ok: CircleCheck, warning: TriangleAlert, critical: CircleAlert };
const PROBLEMS_SHOWN = 5;

function pageOf({ area, object }: StatusProblem): string | undefined {
  if (area === "services") return object.includes("/") ? servicePage(object) : undefined;
  if (area === "hosts" || area === "tunnels") return path`/hosts/${object}`;
  return area === "certificates" ? "/admin/certificates" : undefined;
}

function ProblemItem({ problem }: { problem: StatusProblem }) {
  const { severity, object, message, fix } = problem;
  const [Icon, page] = [SEVERITY_ICONS[severity], pageOf(problem)];
  return (
    <li className={`tone-${SEVERITY_TONES[severity]}`}>
      <Icon role="img" aria-label={severity} />
      <div className="grow">
        <p>
          {object && <strong>{object}: </strong>}
          <Message text={object ? message : capitalize(message)} />
        </p>
        <p className="muted">
          <Message text={capitalize(fix)} />
        </p>
      </div>
      {object && page && (
        <Link className="button small" to={page} aria-label={`Open ${object}`}>
          Open
        </Link>
      )}
    </li>
  );
}

export function Problems({ status: { problems, problems_total: total, severity } }: { status: FleetStatus }) {
  const [showsAll, setShowsAll] = useState(false);
  if (total === 0)
    return (
      <Notice tone="ok">
        <strong>No problems.</strong> All checks pass.
      </Notice>
    );
  const more = problems.length < total ? `Show the ${problems.length} most serious` : `Show all ${total}`;
  return (
    <Card
      title={
        <span className="row">
          Problems <Badge tone={SEVERITY_TONES[severity]}>{count(total)}</Badge>
        </span>
      }
      flush
    >
      <ul className="list">
        {problems.slice(0, showsAll ? undefined : PROBLEMS_SHOWN).map((problem, index) => (
          <ProblemItem key={index} problem={problem} />
        ))}
      </ul>
      {problems.length > PROBLEMS_SHOWN && (
        <button type="button" className="more" onClick={() => setShowsAll(!showsAll)}>
          {showsAll ? "Show fewer" : more}
        </button>
      )}
    </Card>
  );
}

export function Checks({ status }: { status: FleetStatus }) {
  return (
    <Card title="Checks" flush>
      <ul className="list">
        {status.checks.map(({ area, severity, summary }) => {
          const Icon = SEVERITY_ICONS[severity];
          return (
            <li key={area} className={`tone-${SEVERITY_TONES[severity]}`}>
              <Icon role="img" aria-label={severity} />
              <strong className="check-area">{capitalize(area)}</strong>
              <span className="grow muted">{summary}</span>
            </li>
          );
        })}
      </ul>
    </Card>
  );
}
