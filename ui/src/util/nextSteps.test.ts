import { expect, test } from "vitest";
import { commandOf, nextSteps } from "./nextSteps";

const WEB = "/stacks/shop/services/web";

test.each([
  ["host-dead", "hosts", "h2", "run `remuda volume failover db`", ["/hosts/h2", "/hosts/h2/impact", "/data/volumes"]],
  ["disk-full", "disks", "h1", "", ["/hosts/h1"]],
  ["no-hosts", "hosts", "", "", ["/hosts"]],
  ["no-common-family", "tunnels", "", "", ["/network/doctor"]],
  ["service-down", "services", "shop/web", "run `remuda logs shop/web`", [`${WEB}/logs`, WEB]],
  ["service-down", "services", "shop/web", "`remuda why shop/web` shows what the scheduler needs", [WEB]],
  ["route-disabled", "ingress", "shop/web", "", ["/network/ingress", WEB, "/stacks/shop/compose"]],
  ["volume-backup-late", "volumes", "h2", "", ["/data/volumes", "/data/backups"]],
  ["of-a-newer-server", "services", "shop/web", "", [WEB]],
  ["server-unhealthy", "servers", "s1", "", []],
])("%s in %s leads to its pages", (kind, area, object, fix, pages) => {
  const steps = nextSteps({ id: "", kind, area, object, fix, message: "", severity: "warning" });
  expect(steps.map(([, to]) => to)).toEqual(pages);
});

test("only a command is offered for copying", () => {
  expect(commandOf("remove `mode: host`, or run `remuda ca rotate`")).toBe("remuda ca rotate");
  expect(commandOf("remove `mode: host`")).toBeUndefined();
});
