// The frame around every page: navigation, environment, user and connection state.

import {
  Activity,
  Database,
  Layers,
  LayoutDashboard,
  LogOut,
  Menu,
  Moon,
  Network,
  Search,
  Server,
  Settings,
  Store,
  Sun,
  Waypoints,
  X,
} from "lucide-react";
import { Suspense, useEffect, useState } from "react";
import { Link, NavLink, Outlet, useLocation } from "react-router";
import { environment, environmentUrl } from "../api/environment";
import { useLiveUpdates, type Connection } from "../api/live";
import { grantOf, useCan, useSession } from "../api/session";
import { Button } from "../components/Button";
import { Select } from "../components/Field";
import { Loading, Notice } from "../components/States";
import { Toasts } from "../components/Toasts";
import { toggleTheme, useTheme } from "../util/theme";
import { logOut } from "./logOut";
import { QuickFind } from "./QuickFind";

const SECTIONS = [
  { label: "Overview", to: "/", icon: LayoutDashboard },
  { label: "Stacks", to: "/stacks", icon: Layers },
  { label: "Hosts", to: "/hosts", icon: Server },
  { label: "Service map", to: "/map", icon: Waypoints, needsAllStacks: true },
  { label: "Network", to: "/network", icon: Network },
  { label: "Data", to: "/data", icon: Database },
  { label: "Catalog", to: "/catalog", icon: Store },
  { label: "Events", to: "/events", icon: Activity },
  { label: "Administration", to: "/admin", icon: Settings },
];

const CONNECTION_LOOKS = {
  connecting: ["neutral", "Connecting"],
  live: ["ok", "Live"],
  leaderless: ["warn", "No leader"],
  disconnected: ["bad", "Disconnected"],
};

/** Ctrl+K and / open the search, unless the user is typing. A shell needs both keys. */
function useFindShortcut(open: (isOpen: true) => void) {
  useEffect(() => {
    const onKey = (event: KeyboardEvent) => {
      const isShortcut = event.key === "/" || (event.key === "k" && (event.ctrlKey || event.metaKey));
      const isTyping =
        event.target instanceof Element && event.target.closest("input, textarea, select, dialog, .editor");
      if (!isShortcut || isTyping) return;
      event.preventDefault();
      open(true);
    };
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, [open]);
}

export function Shell() {
  const { pathname } = useLocation();
  const connection = useLiveUpdates();
  const can = useCan();
  const [isMenuOpen, setMenuOpen] = useState(false);
  const [isFinding, setFinding] = useState(false);
  useFindShortcut(setFinding);
  useEffect(() => {
    // eslint-disable-next-line react-hooks/set-state-in-effect -- It runs once for each navigation.
    setMenuOpen(false);
    scrollTo(0, 0);
  }, [pathname]);
  const sections = SECTIONS.filter((section) => !section.needsAllStacks || can("read"));
  return (
    <div className={`shell ${connection}`}>
      <a className="skip-link button" href="#content">
        Skip to content
      </a>
      <aside className={isMenuOpen ? "sidebar open" : "sidebar"}>
        <div className="brand">
          <Link to="/">
            <img src="/favicon.svg" alt="" width={26} height={26} />
            Remuda
          </Link>
          <ConnectionBadge connection={connection} />
          <Button
            variant="ghost"
            icon={isMenuOpen ? X : Menu}
            aria-label="Menu"
            aria-expanded={isMenuOpen}
            onClick={() => setMenuOpen(!isMenuOpen)}
          />
        </div>
        <div className="sidebar-body">
          <EnvironmentPicker />
          <button type="button" className="find" onClick={() => setFinding(true)}>
            <Search aria-hidden /> Find <kbd aria-hidden>/</kbd>
          </button>
          <nav aria-label="Main">
            {sections.map(({ label, to, icon: Icon }) => (
              <NavLink key={to} to={to} end={to === "/"}>
                <Icon aria-hidden />
                {label}
              </NavLink>
            ))}
          </nav>
          <Account />
        </div>
      </aside>
      <main id="content" tabIndex={-1}>
        {connection === "disconnected" && (
          <div className="outage">
            <Notice tone="bad">
              <strong>Disconnected from the server.</strong> This page shows the last known state. Reconnecting…
            </Notice>
          </div>
        )}
        {connection === "leaderless" && (
          <div className="outage">
            <Notice tone="warn">
              <strong>The server cannot reach a leader.</strong> This page may be out of date, and changes will fail.
            </Notice>
          </div>
        )}
        <Suspense fallback={<Loading />}>
          <Outlet />
        </Suspense>
      </main>
      {isFinding && <QuickFind sections={sections} onClose={() => setFinding(false)} />}
      <Toasts />
    </div>
  );
}

function ConnectionBadge({ connection }: { connection: Connection }) {
  const [tone, text] = CONNECTION_LOOKS[connection];
  return (
    <span className={`badge state tone-${tone}`} role="status">
      {text}
    </span>
  );
}

function EnvironmentPicker() {
  const names = useSession().environments.map((grant) => grant.environment);
  return (
    <Select
      label="Environment"
      options={names}
      value={environment}
      onChange={(event) => location.assign(environmentUrl(event.target.value))}
    />
  );
}

function Account() {
  const session = useSession();
  const isDark = useTheme() === "dark";
  return (
    <div className="account">
      <Link className="grow" to="/account" title={`Account of ${session.name}`}>
        <strong>{session.name}</strong>
        <small>{session.admin ? "administrator" : grantOf(session)?.role}</small>
      </Link>
      <Button
        small
        variant="ghost"
        icon={isDark ? Sun : Moon}
        aria-label={isDark ? "Use the light theme" : "Use the dark theme"}
        onClick={toggleTheme}
      />
      <Button small variant="ghost" icon={LogOut} aria-label="Log out" onClick={logOut} />
    </div>
  );
}
