import { createStore, useStore } from "./store";

export type Theme = "light" | "dark";

const STORAGE_KEY = "remuda-theme";
const systemIsDark = matchMedia("(prefers-color-scheme: dark)");

function preferred(): Theme {
  const stored = localStorage.getItem(STORAGE_KEY);
  if (stored === "light" || stored === "dark") return stored;
  return systemIsDark.matches ? "dark" : "light";
}

const theme = createStore(preferred());

function apply() {
  document.documentElement.dataset.theme = preferred();
  theme.set(preferred());
}

apply();
systemIsDark.addEventListener("change", apply);

export function useTheme(): Theme {
  return useStore(theme);
}

/** Choosing the system's own theme returns to following the system. */
export function toggleTheme() {
  const wantsDark = theme.get() === "light";
  if (wantsDark === systemIsDark.matches) localStorage.removeItem(STORAGE_KEY);
  else localStorage.setItem(STORAGE_KEY, wantsDark ? "dark" : "light");
  apply();
}

/** The value of a theme variable, for libraries that draw on a canvas. */
export function themeValue(name: `--${string}`): string {
  return getComputedStyle(document.documentElement).getPropertyValue(name).trim();
}
