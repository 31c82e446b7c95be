import { lazy } from "react";
import { createBrowserRouter, Navigate, useLocation } from "react-router";
import { basePath } from "../api/environment";
import { AccountPage } from "../pages/account/AccountPage";
import { AdminPage } from "../pages/admin/AdminPage";
import { CatalogPage } from "../pages/catalog/CatalogPage";
import { InstallPage, UpgradePage } from "../pages/catalog/EntryPage";
import { ContainerPage } from "../pages/containers/ContainerPage";
import { DataPage } from "../pages/data/DataPage";
import { HostPage } from "../pages/hosts/HostPage";
import { HostsPage } from "../pages/hosts/HostsPage";
import { EventsPage } from "../pages/overview/EventsPage";
import { OverviewPage } from "../pages/overview/OverviewPage";
import { ServicePage } from "../pages/services/ServicePage";
import { DeployPage } from "../pages/stacks/DeployPage";
import { StackPage } from "../pages/stacks/StackPage";
import { StacksPage } from "../pages/stacks/StacksPage";
import { App } from "./App";
import { CrashPage, NotFoundPage } from "./ErrorPages";

const MapPage = lazy(() => import("../pages/map/MapPage"));
const NetworkPage = lazy(() => import("../pages/network/NetworkPage"));

/** Bookmarks may have these tabs of the Data page under /admin. */
const DATA_TABS = ["volumes", "backups", "secrets", "configs"];

function Redirect({ to }: { to: string }) {
  return <Navigate to={to + useLocation().search} replace />;
}

const pages = [
  { index: true, element: <OverviewPage /> },
  { path: "login", element: <Navigate to="/" replace /> },
  { path: "stacks", element: <StacksPage /> },
  { path: "stacks/:stack/:tab?", element: <StackPage /> },
  { path: "stacks/:stack/services/:service/:tab?", element: <ServicePage /> },
  { path: "containers/:container/:tab?", element: <ContainerPage /> },
  { path: "deploy", element: <DeployPage /> },
  { path: "hosts", element: <HostsPage /> },
  { path: "hosts/:host/:tab?", element: <HostPage /> },
  { path: "map", element: <MapPage /> },
  { path: "catalog/:tab?", element: <CatalogPage /> },
  { path: "catalog/entries/:catalog/:entry", element: <InstallPage /> },
  { path: "catalog/installed/:stack", element: <UpgradePage /> },
  { path: "events", element: <EventsPage /> },
  { path: "network/:tab?", element: <NetworkPage /> },
  { path: "data/:tab?", element: <DataPage /> },
  { path: "account", element: <AccountPage /> },
  { path: "admin/:tab?", element: <AdminPage /> },
  ...DATA_TABS.map((tab) => ({ path: `admin/${tab}`, element: <Redirect to={`/data/${tab}`} /> })),
  { path: "*", element: <NotFoundPage /> },
];

export const router = createBrowserRouter(
  [{ element: <App />, errorElement: <CrashPage />, children: [{ errorElement: <CrashPage />, children: pages }] }],
  { basename: basePath },
);
