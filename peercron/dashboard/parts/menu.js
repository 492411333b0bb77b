// The ⋯ menu. It lies outside the view, so that a refresh does not close it.

import { classes, h } from "../lib/dom.js";
import { may } from "../lib/rights.js";
import { button, isDisabled } from "./buttons.js";
import { copy } from "./transfer.js";

/** @typedef {(import("./buttons.js").Action & {danger?: boolean}) | false | null | undefined} Item */

const MARGIN = 4;

/**
 * Draw a button that opens a menu. It is absent if the token may use none of the items.
 * @param {string} label
 * @param {Item[]} items
 * @param {import("./buttons.js").Look} [look]
 */
export function menuButton(label, items, look = {}) {
  const allowed = items.flatMap((item) => (item && may(item) ? [item] : []));
  if (!allowed.length) return null;
  /** @param {MouseEvent} event */
  const onclick = (event) => open(/** @type {HTMLElement} */ (event.currentTarget), label, allowed);
  return button({
    label,
    scope: "read",
    onclick,
    icon: "more",
    class: "square",
    ...look,
    props: { "aria-haspopup": "menu" },
  });
}

/**
 * Return the item "Copy the command".
 * @param {string} command without "peercron"
 * @returns {Item}
 */
export const copyCommand = (command) => ({
  label: "Copy the command",
  scope: "read",
  onclick: () => copy(`peercron ${command}`),
});

/**
 * @param {HTMLElement} opener
 * @param {string} label
 * @param {Exclude<Item, false | null | undefined>[]} items
 */
function open(opener, label, items) {
  const close = () => {
    menu.hidePopover();
    opener.focus();
  };
  const buttons = items.map((item) => {
    /** @param {MouseEvent} event */
    const onclick = (event) => {
      close();
      item.onclick(event);
    };
    const look = classes(item.danger && "bad tone");
    return h("button", { role: "menuitem", class: look, disabled: isDisabled(item), onclick }, item.label);
  });
  const enabled = buttons.filter(({ disabled }) => !disabled);
  /** @param {KeyboardEvent} event */
  const onkeydown = (event) => {
    event.stopPropagation();
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step && !["Escape", "Tab"].includes(event.key)) return;
    event.preventDefault();
    if (step)
      enabled.at((enabled.indexOf(/** @type {HTMLButtonElement} */ (event.target)) + step) % enabled.length)?.focus();
    else close();
  };
  const menu = h("div", { class: "menu", role: "menu", "aria-label": label, popover: "auto", onkeydown }, buttons);
  menu.addEventListener("toggle", () => menu.matches(":popover-open") || menu.remove());
  opener.closest("main")?.append(menu);
  menu.showPopover();
  const { right, top, bottom } = opener.getBoundingClientRect();
  const fitsBelow = bottom + menu.offsetHeight + 2 * MARGIN < window.innerHeight;
  menu.style.left = `${Math.max(MARGIN, right - menu.offsetWidth)}px`;
  menu.style.top = `${Math.max(MARGIN, fitsBelow ? bottom + MARGIN : top - MARGIN - menu.offsetHeight)}px`;
  enabled[0]?.focus();
}
