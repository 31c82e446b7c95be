import { Fragment, useEffect, useRef, type ReactNode } from "react";
import { Link, Navigate, NavLink, useLocation, useParams } from "react-router";

interface PageProps {
  title: string;
  badge?: ReactNode;
  description?: ReactNode;
  /** The pages above this one, as label and path. */
  parents?: [string, string][];
  actions?: ReactNode;
  children: ReactNode;
}

export function Page({ title, badge, description, parents, actions, children }: PageProps) {
  useEffect(() => {
    document.title = `${title} · Remuda`;
  }, [title]);
  return (
    <div className="page">
      <header className="page-header">
        <div>
          {parents && (
            <nav className="breadcrumbs" aria-label="Breadcrumbs">
              {parents.map(([label, to]) => (
                <Link key={to} to={to}>
                  {label}
                </Link>
              ))}
            </nav>
          )}
          <div className="row">
            <h1>{title}</h1>
            {badge}
          </div>
          {description && <p className="muted">{description}</p>}
        </div>
        {actions && <div className="row">{actions}</div>}
      </header>
      {children}
    </div>
  );
}

interface CardProps {
  title?: ReactNode;
  actions?: ReactNode;
  /** Removes the padding, for tables and lists. */
  flush?: boolean;
  children: ReactNode;
}

export function Card({ title, actions, flush, children }: CardProps) {
  return (
    <section className="card">
      {(title || actions) && (
        <header>
          <h2>{title}</h2>
          <div className="row">{actions}</div>
        </header>
      )}
      <div className={flush ? undefined : "card-body"}>{children}</div>
    </section>
  );
}

/** Tabs are links, so each has its own URL. */
export function Tabs({ base, tabs }: { base: string; tabs: [label: string, segment: string][] }) {
  const bar = useRef<HTMLElement>(null);
  const { pathname } = useLocation();
  // On a phone the bar scrolls sideways.
  useEffect(() => {
    bar.current?.querySelector(".active")?.scrollIntoView({ block: "nearest", inline: "center" });
  }, [pathname]);
  return (
    <nav ref={bar} className="tabs" aria-label="Sections">
      {tabs.map(([label, segment]) => (
        <NavLink key={segment} to={segment ? `${base}/${segment}` : base} end>
          {label}
        </NavLink>
      ))}
    </nav>
  );
}

interface Section {
  label: string;
  segment: string;
  content: ReactNode;
}

/** Tabs with the content of the one that the route's `tab` names. Any other leads to the first. */
export function Sections({ base, sections }: { base: string; sections: Section[] }) {
  const { tab } = useParams();
  const current = sections.find(({ segment }) => segment === tab);
  if (!current) return <Navigate to={`${base}/${sections[0]?.segment}`} replace />;
  return (
    <>
      <Tabs base={base} tabs={sections.map(({ label, segment }) => [label, segment])} />
      <Fragment key={tab}>{current.content}</Fragment>
    </>
  );
}

/** A list of properties. Those without a value are left out. */
export function Facts({ facts }: { facts: Record<string, ReactNode> }) {
  return (
    <dl className="facts">
      {Object.entries(facts).map(([name, value]) =>
        value || value === 0 ? (
          <Fragment key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </Fragment>
        ) : null,
      )}
    </dl>
  );
}
