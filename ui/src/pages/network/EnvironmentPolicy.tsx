// Forms that change the environment's network policy.

import { Trash2 } from "lucide-react";
import { useState } from "react";
import { api, getTagged } from "../../api/client";
import type { EnvironmentRule, PolicyOverview } from "../../api/types";
import { DialogButton, FormDialog, type Fields } from "../../components/Action";
import { Button } from "../../components/Button";
import { Input, Select, type Option } from "../../components/Field";
import { Notice } from "../../components/States";
import { AddButton } from "../../widgets/ResourceList";

/** The API replaces the whole policy, so each edit starts from the latest one. */
async function edit(change: (rules: EnvironmentRule[]) => object) {
  const { data, etag } = await getTagged<PolicyOverview>("/v1/policy");
  await api.put("/v1/policy", { ...data.environment, ...change(data.environment.rules) }, etag);
}

export function PolicySettings({ policy }: { policy: PolicyOverview }) {
  // Only what differs from the values at opening is sent, so that saving does not undo a concurrent change.
  const [opened, setOpened] = useState<Record<string, string>>();
  const save = async (fields: Fields) => {
    const changed = (name: string) => (fields(name) === opened?.[name] ? undefined : fields(name));
    const setDefault = () => edit(() => ({ default_action: fields("action") }));
    // In this order, no step denies more than the old or the new settings do.
    if (changed("action") === "allow") await setDefault();
    await api.patch("/v1/environment", { policy_mode: changed("mode"), isolation: changed("isolation") });
    if (changed("action") === "deny") await setDefault();
  };
  const { mode, isolation, environment } = policy;
  return (
    <>
      <Button onClick={() => setOpened({ mode, isolation, action: environment.default_action })}>Settings</Button>
      {opened && (
        <FormDialog
          title="Policy settings"
          submit="Save"
          done="Saved the settings"
          run={save}
          onClose={() => setOpened(undefined)}
        >
          <Select
            label="Mode"
            name="mode"
            defaultValue={opened.mode}
            options={[
              ["enforce", "enforce: drop denied connections"],
              ["audit", "audit: only count them"],
            ]}
          />
          <Select
            label="Default networks"
            name="isolation"
            defaultValue={opened.isolation}
            options={[
              ["flat", "flat: shared by all stacks"],
              ["stack", "stack: one for each stack"],
            ]}
          />
          <Select label="If no rule matches" name="action" defaultValue={opened.action} options={["allow", "deny"]} />
          <Notice tone="warn">Changes apply at once, also to open connections.</Notice>
        </FormDialog>
      )}
    </>
  );
}

const SCOPES: Option[] = [
  ["", "From one selector to another"],
  ["stack", "Within a stack"],
  ["service", "Within a service"],
  ["linked", "To linked services"],
];

export function AddRule() {
  const [within, setWithin] = useState("");
  const add = (fields: Fields) => {
    const peers = within ? { within } : { from: { selector: fields("from") }, to: { selector: fields("to") } };
    const rule = { ...peers, ports: fields("ports").match(/[^\s,]+/g) ?? [], action: fields("action") };
    return edit((rules) => ({ rules: [rule, ...rules] }));
  };
  return (
    <AddButton title="Add rule" run={add}>
      <p>It becomes the environment's first rule. The rules of a service are in its Compose file.</p>
      <Select label="Action" name="action" options={["allow", "deny"]} />
      <Select label="Connections" options={SCOPES} value={within} onChange={(event) => setWithin(event.target.value)} />
      {!within && (
        <Input label="From" name="from" required hint="Labels such as tier=web, or remuda.service=STACK/SERVICE." />
      )}
      {!within && <Input label="To" name="to" required />}
      <Input label="Ports" name="ports" placeholder="All" hint="For example 80, 53/udp, 8000-8099." />
    </AddButton>
  );
}

export function RemoveRule({ name, rule }: { name: string; rule: EnvironmentRule }) {
  const text = JSON.stringify(rule);
  const remove = () => edit((rules) => ({ rules: rules.filter((other) => JSON.stringify(other) !== text) }));
  return (
    <DialogButton
      small
      variant="ghost"
      icon={Trash2}
      title={`Remove ${name}`}
      submit="Remove"
      danger
      done="Removed the rule"
      run={remove}
    >
      <code>{text}</code>
      <p>The change applies at once, also to open connections.</p>
    </DialogButton>
  );
}
