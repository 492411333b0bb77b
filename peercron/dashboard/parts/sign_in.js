// Asks for the access token when the node has refused a request, and for a new sign-in when a proxy has.

import { token } from "../lib/access_token.js";
import { PROXY_SIGN_IN } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized } from "../lib/text.js";
import { button, linkButton } from "./buttons.js";
import { openDialog } from "./dialog.js";
import { field, input } from "./fields.js";
import { notice } from "./layout.js";
import { time, withCode } from "./status.js";

const HOW_TO_GET_ONE =
  "Ask an admin for one. If the cluster has none yet, enter `peercron token create NAME --scope admin` on a member's " +
  "host, as the user that runs the node.";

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
    h("p", { class: "muted" }, withCode(token.get() ? capitalized(problem.message) : HOW_TO_GET_ONE)),
    field("Access token", secret, { hint: "It is kept until you sign out, or close all tabs with this page." }),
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

export const reloadButton = (look = "") =>
  button({ label: "Reload", scope: "read", class: look, onclick: () => location.reload() });

/** Draw the notice that a proxy asks for a sign-in, if it does. A sign-in in another tab keeps what the user has typed. */
export function proxyNotice() {
  if (live.problem?.code !== PROXY_SIGN_IN) return null;
  const hasInput = live.view?.hasDraft?.();
  const advice = hasInput
    ? " Sign in again in a new tab, so that your changes stay."
    : " Reload the page to sign in again.";
  const age = live.answeredAt > 0 && [" This is the state of ", time(live.answeredAt), "."];
  return notice(
    "warn",
    [h("b", {}, "Your sign-in at the proxy has expired."), advice, age],
    hasInput ? linkButton("Sign in", "./", { class: "small", props: { target: "_blank" } }) : reloadButton("small"),
  );
}
