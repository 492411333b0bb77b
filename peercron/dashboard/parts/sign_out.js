// Signs the reader out, and draws the pages for a reader who has signed out or has no access.

import { token } from "../lib/access_token.js";
import { PROXY_SIGN_IN, Problem, read } from "../lib/api.js";
import { byId, draw, h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized } from "../lib/text.js";
import { button } from "./buttons.js";
import { ask, inform } from "./dialog.js";
import { head, page } from "./layout.js";
import { empty } from "./states.js";

/** oauth2-proxy deletes its cookie at this path of its host, also if the page has a prefix. */
const PROXY_PATH = "/oauth2/sign_out";
const PROXY_MS = 8000;

/** Return whether the reader has shown a token, or a proxy has named them. */
const isSignedIn = () => Boolean(token.get()) || live.hasNoAccess || Boolean(live.status?.caller?.startsWith("user "));

export const signOutButton = (look = "") =>
  isSignedIn() && button({ label: "Sign out", scope: "read", class: look, onclick: signOut });

async function signOut() {
  const text = "Changes that are not saved cannot be brought back.";
  const question = { title: "Discard your changes, and sign out?", text, verb: "Sign out", danger: true };
  if (live.view?.hasDraft?.() && !(await ask(question))) return;
  if (token.get() || (await leaveProxy())) return token.forget();
  const advice = "Try again, or sign out at the proxy itself. If it has no page for that, close the browser.";
  inform("You may still be signed in", h("p", { class: "muted" }, `The proxy has not ended your sign-in. ${advice}`));
}

/** Ask the proxy to end the sign-in. Returns true only if the next request is then refused for lack of one. */
async function leaveProxy() {
  live.stop(); // the response to another request could renew the cookie
  // The proxy redirects to a new sign-in, which the identity provider may complete without a question.
  const options = { cache: "no-store", redirect: "manual", signal: AbortSignal.timeout(PROXY_MS) };
  await fetch(PROXY_PATH, /** @type {RequestInit} */ (options)).catch(() => null);
  const answer = await read("/v1/status").catch((error) => error);
  const hasLeft = answer instanceof Problem && (answer.code === PROXY_SIGN_IN || answer.status === 401);
  if (!hasLeft) live.start();
  return hasLeft;
}

/** Remove all data from the page, and offer to sign in again. */
export function showSignedOut() {
  live.end();
  for (const dialog of document.querySelectorAll("dialog")) dialog.remove();
  for (const id of ["navigation", "alarms", "view", "toasts"]) byId(id).replaceChildren();
  [byId("app").hidden, byId("skip").hidden, byId("signed-out").hidden] = [true, true, false];
  document.title = "Signed out · peercron";
  const again = button({ label: "Sign in", scope: "read", class: "primary", onclick: () => location.reload() });
  const remark = "If you have signed in on another member or at an identity provider, you are still signed in there.";
  draw(byId("signed-out"), [h("h1", {}, "You have signed out"), h("p", { class: "muted" }, remark), again]);
  again?.focus();
}

/** Draw what stands in place of each view while the node lets the reader read nothing. */
export function noAccess() {
  const text = capitalized(live.problem?.message ?? "");
  return [
    head({ title: "No access" }),
    page(
      { key: "no access" },
      empty({ icon: "warn", title: "You are signed in, but have no rights", text }, signOutButton()),
    ),
  ];
}
