import { CircleAlert, CircleCheck, CircleHelp, TriangleAlert } from "lucide-react";
import { useState } from "react";
import { Link } from "react-router";
import type { FleetStatus, StatusProblem } from "../../api/types";
import { Badge } from "../../components/Badge";
import { Card } from "../../components/Page";
import { Message, Notice } from "../../components/States";
import { Time } from "../../components/Values";
import { capitalize, count } from "../../util/format";
import { byCause, type ProblemGroup } from "../../util/problems";
import { servicePage } from "../../util/url";
import { NextSteps } from "../../widgets/NextSteps";

export const SEVERITY_TONES = { ok: "ok", warning: "warn", critical: "bad" } as const;
const SEVERITY_ICONS = { ok: CircleCheck, warning: TriangleAlert, critical: CircleAlert };
const PROBLEMS_SHOWN = 5;

function SeverityIcon({ severity, is_unknown }: Pick<StatusProblem, "severity" | "is_unknown">) {
  const isUnknown = is_unknown && severity !== "critical";
  const Icon = isUnknown ? CircleHelp : SEVERITY_ICONS[severity];
  return <Icon role="img" aria-label={isUnknown ? "unknown" : severity} />;
}

function Effects({ effects }: Pick<ProblemGroup, "effects">) {
  return (
    <>
      {effects.slice(0, PROBLEMS_SHOWN).map(({ id, object, message }) => (
        <p key={id}>
          <span className="muted">Effect: </span>
          {object && (
            <strong>{object.includes("/") ? <Link to={servicePage(object)}>{object}</Link> : object}: </strong>
          )}
          <Message text={message} />
        </p>
      ))}
      {effects.length > PROBLEMS_SHOWN && <p className="muted">and {effects.length - PROBLEMS_SHOWN} more effects</p>}
    </>
  );
}

function ProblemItem({ root, effects }: ProblemGroup) {
  const { severity, object, message, fix, since } = root;
  return (
    <li className={`tone-${SEVERITY_TONES[severity]}`}>
      <SeverityIcon {...root} />
      <div className="grow">
        <p>
          {object && <strong>{object}: </strong>}
          <Message text={object ? message : capitalize(message)} />
        </p>
        <p className="muted">
          <Message text={capitalize(fix)} />
        </p>
        <Effects effects={effects} />
        <div className="row next-steps">
          <NextSteps problem={root} />
        </div>
      </div>
      {since && <Time time={since} />}
    </li>
  );
}

export function Problems({ status: { problems, problems_total: total, severity, checks } }: { status: FleetStatus }) {
  const [showsAll, setShowsAll] = useState(false);
  if (total === 0)
    return (
      <Notice tone="ok">
        <strong>No problems.</strong>{" "}
        {checks.some((check) => check.is_unknown) ? "Some checks have no result." : "All checks pass."}
      </Notice>
    );
  const groups = byCause(problems);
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
        {groups.slice(0, showsAll ? undefined : PROBLEMS_SHOWN).map((group) => (
          <ProblemItem key={group.root.id} {...group} />
        ))}
      </ul>
      {groups.length > PROBLEMS_SHOWN && (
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
        {status.checks.map(({ area, severity, summary, is_unknown }) => (
          <li key={area} className={`tone-${is_unknown && severity === "ok" ? "neutral" : SEVERITY_TONES[severity]}`}>
            <SeverityIcon severity={severity} is_unknown={is_unknown} />
            <strong className="check-area">{capitalize(area)}</strong>
            <span className="grow muted">{summary}</span>
          </li>
        ))}
      </ul>
    </Card>
  );
}
