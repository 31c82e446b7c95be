import { LoaderCircle, type LucideIcon } from "lucide-react";
import type { ButtonHTMLAttributes, ReactNode } from "react";
import { Link } from "react-router";

export interface ButtonLook {
  variant?: "default" | "primary" | "danger" | "ghost";
  small?: boolean;
  icon?: LucideIcon;
}

function classes({ variant = "default", small }: ButtonLook, hasText: boolean): string {
  return `button ${variant}${small ? " small" : ""}${hasText ? "" : " icon-only"}`;
}

type Props = ButtonLook & ButtonHTMLAttributes<HTMLButtonElement> & { busy?: boolean };

/** A button without text needs an `aria-label`, which is also its tooltip. */
export function Button({ variant, small, icon: Icon, busy, children, disabled, ...rest }: Props) {
  return (
    <button
      type="button"
      className={classes({ variant, small }, Boolean(children))}
      title={rest["aria-label"]}
      disabled={disabled || busy}
      {...rest}
    >
      {busy ? <LoaderCircle className="spin" aria-hidden /> : Icon && <Icon aria-hidden />}
      {children}
    </button>
  );
}

export function LinkButton({
  to,
  icon: Icon,
  children,
  label,
  ...look
}: ButtonLook & { to: string; label?: string; children?: ReactNode }) {
  return (
    <Link to={to} className={classes(look, Boolean(children))} aria-label={label} title={label}>
      {Icon && <Icon aria-hidden />}
      {children}
    </Link>
  );
}
