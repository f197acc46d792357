const STORAGE_KEY = "mobula-theme";
const system = matchMedia("(prefers-color-scheme: dark)");

let systemIsDark = $state(system.matches);
let chosen = $state(withStorage((storage) => storage.getItem(STORAGE_KEY)));

system.addEventListener("change", () => {
  systemIsDark = system.matches;
});

/**
 * Browsers deny storage to some pages, such as a report in a sandboxed frame. The choice then lasts until the page is
 * closed.
 */
function withStorage<T>(use: (storage: Storage) => T): T | null {
  try {
    return use(localStorage);
  } catch {
    return null;
  }
}

/** The theme follows the system's unless the user has chosen the other. */
export const theme = {
  get name(): "light" | "dark" {
    return (chosen ? chosen === "dark" : systemIsDark) ? "dark" : "light";
  },
  toggle(): void {
    const next = this.name === "dark" ? "light" : "dark";
    chosen = (next === "dark") === systemIsDark ? null : next;
    withStorage((storage) => (chosen ? storage.setItem(STORAGE_KEY, chosen) : storage.removeItem(STORAGE_KEY)));
  },
};

// A canvas cannot use the variables of app.css, so the colors that charts need are repeated here.
const INKS = {
  light: { text: "#1a222c", muted: "#5b6877", grid: "#edf0f3", card: "#ffffff", bad: "#bf2a34" },
  dark: { text: "#dde4ec", muted: "#93a0b0", grid: "#212831", card: "#161b22", bad: "#ff8388" },
};

// Red is left out, because it marks failures.
const SERIES = {
  light: ["#2a8fa8", "#e0a030", "#7c6fd0", "#4ea86b", "#c971b0", "#4b7bd6", "#a08a5b", "#7fc4c0", "#a3b53c", "#7d8a99"],
  dark: ["#45aec9", "#dba84a", "#9a8fe6", "#5fb87e", "#d289bd", "#6b95e6", "#b39f73", "#8fd3cf", "#b0c255", "#8f9cab"],
};

export const CANVAS_FONT = '11px system-ui, "Liberation Sans", sans-serif';

export function ink(): (typeof INKS)["light"] {
  return INKS[theme.name];
}

/** Returns the color of the nth function or line. */
export function seriesColor(index: number): string {
  const colors = SERIES[theme.name];
  return colors[index % colors.length] ?? ink().muted;
}
