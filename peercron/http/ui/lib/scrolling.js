// Remembers how far the reader had scrolled in each entry of the history. The browser does that only for the window.

const SCROLLED = "#view :is(.page, .pane, .split)";
const ENTRIES_KEPT = 100;

/** @type {Map<number, number[]>} */
const positions = new Map();

/** Remember the positions for an entry of the history, before its view is left. @param {number} entry */
export function rememberScrolling(entry) {
  positions.delete(entry);
  positions.set(
    entry,
    Array.from(document.querySelectorAll(SCROLLED), (element) => element.scrollTop),
  );
  if (positions.size > ENTRIES_KEPT) positions.delete([...positions.keys()][0]);
}

/** @param {number} entry */
export function restoreScrolling(entry) {
  const tops = positions.get(entry);
  if (!tops) return;
  for (const [index, element] of [...document.querySelectorAll(SCROLLED)].entries())
    element.scrollTop = tops[index] ?? 0;
}
