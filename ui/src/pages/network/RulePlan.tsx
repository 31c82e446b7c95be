// Shows the rules that the server derives for a request, and applies exactly those.

import { useQuery } from "@tanstack/react-query";
import { api, type ApiError } from "../../api/client";
import { queryClient } from "../../api/query";
import type { StackApplied } from "../../api/types";
import { FormDialog } from "../../components/Action";
import { ErrorNotice, Loading, Message, Notice } from "../../components/States";
import { Plan } from "../../widgets/Plan";

export interface RuleRequest {
  title: string;
  submit: string;
  url: string;
  body: object;
}

export function RulePlan({ request, onClose }: { request: RuleRequest; onClose: () => void }) {
  const { title, submit, url, body } = request;
  const { data, error, isFetching, refetch } = useQuery({
    queryKey: ["plan", url, body],
    queryFn: () => api.post<StackApplied>(url, { ...body, dry_run: true }),
    gcTime: 0,
  });
  const plan = error || isFetching ? undefined : data;
  const apply = async () => {
    await api.post(url, { ...body, check_plan: plan?.plan_digest }).catch((error: ApiError) => {
      if (error.status === 412) void refetch();
      throw error;
    });
    void queryClient.invalidateQueries({ queryKey: ["polled"] });
  };
  return (
    <FormDialog
      wide
      {...{ title, submit, onClose }}
      disabled={!plan?.changes.length}
      run={apply}
      done="Updated the policy"
    >
      {isFetching && <Loading />}
      <ErrorNotice error={error} />
      {plan?.changes.length === 0 && <Notice>The policy needs no change.</Notice>}
      {plan?.changes.map((line) => (
        <p key={line}>
          <Message text={line} />
        </p>
      ))}
      {plan && Boolean(plan.services?.length) && (
        <>
          <Plan plan={plan} />
          <Notice>Copy the services' rules into your Compose file, or its next deployment reverts them.</Notice>
        </>
      )}
    </FormDialog>
  );
}
