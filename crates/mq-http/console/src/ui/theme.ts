// Light or dark: as the system has it, until the user chooses.

import { computed, effect, signal } from "@preact/signals";

const THEME_KEY = "mq.theme";
const system = matchMedia("(prefers-color-scheme: dark)");
const isSystemDark = signal(system.matches);
system.addEventListener("change", () => {
  isSystemDark.value = system.matches;
});
const chosen = signal(localStorage.getItem(THEME_KEY));

export const theme = computed(() => chosen.value ?? (isSystemDark.value ? "dark" : "light"));
effect(() => {
  document.documentElement.dataset.theme = theme.value;
});

export function toggleTheme(): void {
  chosen.value = theme.value === "dark" ? "light" : "dark";
  localStorage.setItem(THEME_KEY, chosen.value);
}
