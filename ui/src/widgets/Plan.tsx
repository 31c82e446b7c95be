import type { FieldChange, Port, StackApplied } from "../api/types";
import { Badge, toneOf } from "../components/Badge";
import { Notice } from "../components/States";

const VERBS = { created: "create", changed: "change", removed: "remove", kept: "keep", unchanged: "unchanged" };

export function portText({ published, target, protocol }: Port): string {
  return `${published ? `${published}→` : ""}${target}${protocol === "tcp" ? "" : `/${protocol}`}`;
}

function valueText(value: unknown): string {
  return typeof value === "string" ? value : JSON.stringify(value);
}

function Field({ change }: { change: FieldChange }) {
  // The server withholds values that may be secret.
  const isHidden = change.old === null && change.new === null;
  return (
    <p className="plan-field">
      {change.field}: {isHidden && <span className="muted">changed</span>}
      {change.old !== null && <del>{valueText(change.old)}</del>}{" "}
      {change.new !== null && <ins>{valueText(change.new)}</ins>}
    </p>
  );
}

/** Replaces a plan whose input changed before the plan arrived. */
export function OutdatedPlan() {
  return <Notice tone="warn">You made changes while the plan was being prepared. Review them again.</Notice>;
}

/** What applying a stack would do. */
export function Plan({ plan }: { plan: StackApplied }) {
  const { services = [], warnings = [] } = plan;
  const blocked = (plan.blocked_connections ?? []).map(
    ({ client, server, port }) =>
      `This blocks a connection that is in use: ${client ?? "outside"} to ${server ?? "outside"}, port ${port}.`,
  );
  const changesServices = services.some(({ action }) => action !== "unchanged" && action !== "kept");
  return (
    <>
      {[...warnings, ...blocked].map((warning, index) => (
        <Notice key={index} tone="warn">
          {warning}
        </Notice>
      ))}
      {!changesServices && <Notice>{plan.changes.join("\n") || "The stack is up to date. No service changes."}</Notice>}
      <ul className="list card" aria-label="Plan">
        {services.map(
          ({ service, action, fields, replaces_containers, opened_ports = [], added_routes, removed_routes }) => (
            <li key={service}>
              <Badge tone={toneOf(action)}>{VERBS[action]}</Badge>
              <div className="grow">
                <strong>{service}</strong>{" "}
                {replaces_containers && <span className="muted">Its containers are replaced.</span>}
                {action === "kept" && <span className="muted">It is not in the file, and keeps running.</span>}
                {fields.map((change) => (
                  <Field key={change.field} change={change} />
                ))}
                {added_routes?.map((route) => (
                  <p key={route} className="plan-field">
                    Adds the route <ins>{route}</ins>
                  </p>
                ))}
                {removed_routes?.map((route) => (
                  <p key={route} className="plan-field">
                    Removes the route <del>{route}</del>
                  </p>
                ))}
                {opened_ports.length > 0 && (
                  <small>Opens to the outside: {opened_ports.map(portText).join(", ")}</small>
                )}
              </div>
            </li>
          ),
        )}
      </ul>
    </>
  );
}
