// Light or dark. The theme follows the system until the reader chooses one.

const NAME = "peercron-theme";

/** Return "light", "dark", or "" for the theme of the system. */
export const theme = () => localStorage.getItem(NAME) ?? "";

/** @param {string} chosen */
export function setTheme(chosen) {
  localStorage.setItem(NAME, chosen);
  applyTheme();
}

export function applyTheme() {
  document.documentElement.dataset.theme = theme();
}
