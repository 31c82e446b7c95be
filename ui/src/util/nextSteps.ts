// The pages on which a user acts on a problem.

import type { Permission } from "../api/session";
import type { StatusProblem } from "../api/types";
import { path, servicePage } from "./url";

type Step = [label: string, to: string, needs?: Permission];

/** Empty for a problem that only the CLI or a server's administrator can solve. */
export function nextSteps({ id = "", kind = "", object, area, fix }: StatusProblem): Step[] {
  const service = object.includes("/") && servicePage(object);
  // A server with a full disk need not be a host.
  const isOfHost = object !== "" && (area === "disks" ? !id.endsWith(":server") : ["hosts", "tunnels"].includes(area));
  const steps: (Step | false)[] = [
    kind === "no-hosts" && ["Add a host", "/hosts", "host-access"],
    isOfHost && [`Open ${object}`, path`/hosts/${object}`, "read"],
    /^host-(dead|not-ready)$/.test(kind) && ["See what is affected", path`/hosts/${object}/impact`, "read"],
    (kind === "host-error" || area === "tunnels") && ["Run the doctor", "/network/doctor", "read"],
    kind.startsWith("encryption-") && ["Open encryption", "/network/encryption", "read"],
    /^(ingress|route)-/.test(kind) && ["Open the ingress", "/network/ingress", "read"],
    kind.startsWith("certificate-") && ["Open certificates", "/admin/certificates", "read"],
    (kind.startsWith("volume-") || fix.includes("`remuda volume ")) && ["Open volumes", "/data/volumes"],
    kind.includes("backup-") && ["Open backups", "/data/backups", "read"],
    kind === "snapshot-failed" && ["See the error", "/events?q=snapshot-failed"],
  ];
  if (service)
    steps.push(
      (/^(job-failed|update-paused)$/.test(kind) || fix.includes("`remuda logs ")) && [
        "Read the logs",
        `${service}/logs`,
      ],
      [kind === "update-paused" ? "Resume or roll back" : `Open ${object}`, service],
      /^(port-(closed|not-at-address)|route-disabled|reference-rejected)$/.test(kind) && [
        "Open the Compose file",
        path`/stacks/${object.split("/")[0] ?? ""}/compose`,
      ],
    );
  return steps.filter((step) => step !== false);
}

/** The first command that a problem's fix names. */
export function commandOf(fix: string): string | undefined {
  return /`((?:remuda|journalctl|etcdctl) [^`]+)`/.exec(fix)?.[1];
}
