// Gives text and files to the user: the clipboard and downloads.

import { h } from "../lib/dom.js";
import { toast } from "./toasts.js";

/** @param {string} text */
export async function copy(text) {
  const isCopied = await (navigator.clipboard?.writeText(text).then(
    () => true,
    () => false,
  ) ?? copyBySelecting(text));
  if (isCopied) toast("Copied");
  else toast(["The browser refuses to copy this: ", h("code", {}, text)], "bad");
}

/** A page that came without TLS has no `navigator.clipboard`. @param {string} text */
function copyBySelecting(text) {
  const focused = document.activeElement;
  const area = h("textarea", { class: "unseen", value: text });
  (document.querySelector("dialog[open]") ?? document.body).append(area);
  area.select();
  const isCopied = document.execCommand("copy");
  area.remove();
  if (focused instanceof HTMLElement) focused.focus();
  return isCopied;
}

/** Save content as a file. A link to its route would lack the access token. @param {string} name @param {Blob | string} content */
export function download(name, content) {
  const url = URL.createObjectURL(new Blob([content]));
  h("a", { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60000);
}
