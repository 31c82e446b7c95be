// Buttons that change the fleet, at once or after a dialog.

import { useEffect, useRef, useState, type FormEvent, type ReactNode } from "react";
import { refresh } from "../api/query";
import { Button, type ButtonLook } from "./Button";
import { Dialog } from "./Dialog";
import { ErrorNotice } from "./States";
import { toast } from "./Toasts";

/** Tracks one request at a time. `run` resolves to whether the request succeeded. */
export function useTask() {
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<Error | null>(null);
  const run = async (task: () => Promise<unknown>): Promise<boolean> => {
    setBusy(true);
    setError(null);
    try {
      await task();
      return true;
    } catch (thrown) {
      setError(thrown as Error);
      return false;
    } finally {
      setBusy(false);
    }
  };
  return { isBusy, error, run };
}

/** Returns the text of a form's field. */
export type Fields = (name: string) => string;

export function fieldsOf(event: FormEvent<HTMLFormElement>): Fields {
  event.preventDefault();
  // React passes events up through portals, so a dialog's form would also submit a form around its button.
  event.stopPropagation();
  const data = new FormData(event.currentTarget);
  return (name) => {
    const value = data.get(name);
    return typeof value === "string" ? value : "";
  };
}

interface FormProps {
  title: string;
  submit: string;
  danger?: boolean;
  wide?: boolean;
  disabled?: boolean;
  run: (fields: Fields) => Promise<unknown>;
  /** The message after success. */
  done?: string;
  children: ReactNode;
}

/** A dialog that stays open, with the user's input, if the server rejects the change. */
export function FormDialog({
  title,
  submit,
  danger,
  wide,
  disabled,
  run,
  done,
  children,
  onClose,
}: FormProps & { onClose: () => void }) {
  const task = useTask();
  const isOpen = useRef(true);
  useEffect(() => {
    isOpen.current = true;
    return () => {
      isOpen.current = false;
    };
  }, []);
  // The error is at the end of the form, which can be taller than the dialog.
  const body = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if (task.error) body.current?.lastElementChild?.scrollIntoView();
  }, [task.error]);
  // Closing the dialog does not cancel its request.
  const reportIfClosed = (error: Error) => {
    if (!isOpen.current) toast(`${title}: ${error.message}`, "bad");
    throw error;
  };
  const onSubmit = async (fields: Fields) => {
    if (!(await task.run(() => run(fields).catch(reportIfClosed)))) return;
    if (done) toast(done);
    onClose();
    void refresh();
  };
  return (
    <Dialog title={title} wide={wide} onClose={onClose}>
      <form onSubmit={(event) => void onSubmit(fieldsOf(event))}>
        <div className="dialog-body" ref={body}>
          {children}
          <ErrorNotice error={task.error} />
        </div>
        <footer>
          <Button onClick={onClose}>Cancel</Button>
          <Button type="submit" variant={danger ? "danger" : "primary"} busy={task.isBusy} disabled={disabled}>
            {submit}
          </Button>
        </footer>
      </form>
    </Dialog>
  );
}

/** A button that opens a form or a confirmation. Without a label, it shows only its icon. */
export function DialogButton({ label, variant, small, icon, ...form }: FormProps & ButtonLook & { label?: string }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button {...{ variant, small, icon }} aria-label={label ? undefined : form.title} onClick={() => setOpen(true)}>
        {label}
      </Button>
      {isOpen && <FormDialog {...form} onClose={() => setOpen(false)} />}
    </>
  );
}

/** A button for a change that needs no confirmation. */
export function ActionButton({
  label,
  run,
  done,
  ...look
}: ButtonLook & { label: string; run: () => Promise<unknown>; done: string }) {
  const task = useTask();
  const onClick = () =>
    run().then(
      () => {
        toast(done);
        void refresh();
      },
      (error: Error) => toast(error.message, "bad"),
    );
  return (
    <Button {...look} busy={task.isBusy} onClick={() => void task.run(onClick)}>
      {label}
    </Button>
  );
}
