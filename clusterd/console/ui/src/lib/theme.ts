import { load, save } from "./storage";
import { Store } from "./store";

const system = matchMedia("(prefers-color-scheme: dark)");

function preferred(): boolean {
  const chosen = load("dark");
  return typeof chosen === "boolean" ? chosen : system.matches;
}

export const isDark = new Store(false);

function apply(dark: boolean) {
  document.documentElement.dataset.theme = dark ? "dark" : "light";
  isDark.set(dark);
}

/** Choosing the system's theme means following the system again. */
export function toggleTheme() {
  apply(!isDark.value);
  save("dark", isDark.value === system.matches ? null : isDark.value);
}

apply(preferred());
system.addEventListener("change", () => apply(preferred()));
