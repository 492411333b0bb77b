// Asks for the access token when the node has refused a request.

import { token } from "../lib/access_token.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized } from "../lib/text.js";
import { openDialog } from "./dialog.js";
import { field, input } from "./fields.js";

let isAsking = false;

/** @param {import("../lib/api.js").Problem} problem */
export async function askForToken(problem) {
  if (isAsking) return;
  isAsking = true;
  live.stop();
  const borrowed = await token.borrow();
  token.set(borrowed && borrowed !== token.get() ? borrowed : await typedToken(problem));
  isAsking = false;
  live.start();
}

/**
 * @param {import("../lib/api.js").Problem} problem
 * @returns {Promise<string>}
 */
function typedToken(problem) {
  // A header can only have ASCII.
  const secret = input({ type: "password", placeholder: "pcr_…", autofocus: true, required: true, pattern: "[ -~]+" });
  /** @param {SubmitEvent} event */
  const onsubmit = (event) => {
    event.preventDefault();
    dialog.close();
  };
  const form = h(
    "form",
    { class: "stack", id: "sign-in", onsubmit },
    h("h2", {}, "This cluster requires an access token"),
    h(
      "p",
      { class: "muted" },
      token.get() ? capitalized(problem.message) : "An admin makes one with peercron token create.",
    ),
    field("Access token", secret, { hint: "It is kept until you close all tabs with this page." }),
  );
  const dialog = openDialog(
    "Access token",
    form,
    h("footer", {}, h("button", { class: "button primary", form: "sign-in" }, "Use token")),
  );
  return new Promise((resolve) =>
    dialog.addEventListener("close", () => resolve(secret.validity.valid ? secret.value.trim() : "")),
  );
}

export function forgetToken() {
  token.forget();
  live.start();
}
