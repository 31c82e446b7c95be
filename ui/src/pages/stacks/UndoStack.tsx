// Rolls back the last deployment of a stack, after showing the plan.

import { Undo2 } from "lucide-react";
import { useState } from "react";
import { useNavigate } from "react-router";
import { api } from "../../api/client";
import type { StackApplied } from "../../api/types";
import { FormDialog } from "../../components/Action";
import { Button } from "../../components/Button";
import { ErrorNotice } from "../../components/States";
import { path } from "../../util/url";
import { Plan } from "../../widgets/Plan";

export function UndoStack({ name }: { name: string }) {
  const [review, setReview] = useState<{ plan?: StackApplied; error?: Error }>();
  const [isBusy, setBusy] = useState(false);
  const url = path`/v1/stacks/${name}/undo`;
  const navigate = useNavigate();
  const undo = async () => {
    await api.post(url, { check_index: review?.plan?.index });
    // An open editor would keep the stack as it was, and report the rollback as a conflict.
    void navigate(path`/stacks/${name}`);
  };
  const open = () => {
    setBusy(true);
    void api
      .post<StackApplied>(url, { dry_run: true })
      .then(
        (plan) => setReview({ plan }),
        (error: Error) => setReview({ error }),
      )
      .finally(() => setBusy(false));
  };
  return (
    <>
      <Button icon={Undo2} busy={isBusy} onClick={open}>
        Undo deployment
      </Button>
      {review && (
        <FormDialog
          title={`Undo the last deployment of ${name}`}
          submit="Roll back"
          wide
          disabled={!review.plan}
          done={`Rolling back ${name}`}
          run={undo}
          onClose={() => setReview(undefined)}
        >
          <ErrorNotice error={review.error ?? null} />
          {review.plan && (
            <>
              <p>This is the {review.plan.changes[0]}. No volume is deleted.</p>
              <Plan plan={review.plan} />
            </>
          )}
        </FormDialog>
      )}
    </>
  );
}
