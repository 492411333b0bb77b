// Starts the page: selects the view for the address, and draws the header, notices and dialogs that all views share.

import { draw, granted, h, quiet } from "./dom.js";
import { token } from "./access_token.js";
import { part, Problem, write } from "./api.js";
import { Live } from "./updates.js";
import { access } from "./access_view.js";
import { alerts } from "./alerts_view.js";
import { banner, head, health } from "./header.js";
import { cluster } from "./cluster_view.js";
import { flow, flows } from "./flows_view.js";
import { editor } from "./job_editor.js";
import { job } from "./job_view.js";
import { jobs } from "./jobs_view.js";
import { logs } from "./logs_view.js";
import { run, runs } from "./runs_view.js";
import { locks, queue, queues } from "./locks_and_queues_view.js";
import { keys, namespaces } from "./shared_state_view.js";
import { timeline } from "./timeline_view.js";
import { events } from "./events_view.js";
import { counted, quoted, short, tick } from "./format.js";

const NOTICE_MS = 9000;
const PAGES = { "": "Jobs", runs: "Runs", timeline: "Timeline", flows: "Flows", locks: "Locks", queues: "Queues", state: "State", events: "Events", alerts: "Alerts", cluster: "Cluster", access: "Access" };
/** First part of the address -> its view. */
const VIEWS = {
  "": jobs, job, new: (ui) => editor(ui, ""), edit: editor, clone: (ui, name) => editor(ui, name, true), cluster, runs, run, logs, timeline, alerts, access, flows, flow, locks, queues, queue, state: (ui, name) => (name ? keys(ui, name) : namespaces(ui)), events,
};

const at = (id) => document.getElementById(id);

/** Functions for the views. */
const ui = {
  /** Send a request and show its outcome. `line`: the command line that does the same. `then`: JSON of the response => text of the notice. */
  act: (path, line, then, body) => ui.attempt(line, () => write(path, body), then),
  /** Call a function that writes, and show its outcome. Returns the response, or null after an error. */
  async attempt(line, send, then) {
    if (live.problem) return notice("bad", line, `The node of this page does not respond, so nothing was sent.`), null;
    try {
      const response = await send();
      notice("good", line, ...[then(response)].flat());
      live.touch();
      return response;
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      if (error.status === 401) return askForToken(error), null;
      const unknown = error.status === 504 || error.status === 0;
      notice("bad", line, unknown ? `Outcome unknown: ${error.message}. Check the current state before you try again.` : error.message);
      return null;
    }
  },
  actOnAll(keys, verb, done) {
    const line = `peercron job ${verb === "delete" ? "rm" : verb} ${keys.map((key) => quoted(short(key))).join(" ")}`;
    ui.ask([h("p", { id: "question" }, `${verb[0].toUpperCase()}${verb.slice(1)} ${counted(keys.length, "job")}?`), h("p", {}, quiet(keys.map(short).join(", ")))], verb, () =>
      ui.attempt(
        line,
        async () => {
          for (const key of keys) await (verb === "delete" ? write(`/v1/jobs/${part(key)}`, undefined, { method: "DELETE" }) : write(`/v1/jobs/${part(key)}:${verb}`));
          done();
        },
        () => `${verb}: ${counted(keys.length, "job")} `,
      ),
    );
  },
  /** Ask for a confirmation. `word`: the label of the button that confirms and calls `then`. */
  ask(content, word, then) {
    ask(`${word} ${Date.now()}`, content, [h("button", { value: "yes", class: "danger" }, word), h("button", {}, "Cancel")], (confirmed) => confirmed && then());
  },
  /** Like `act`, after a question that the user must confirm. */
  confirm(question, path, line, then) {
    const buttons = [h("button", { value: "yes", class: "danger" }, "Yes"), h("button", { autofocus: true }, "No")];
    ask(line, [h("p", { id: "question" }, question), h("p", {}, h("code", {}, line))], buttons, (confirmed) => confirmed && ui.act(path, line, then));
  },
  redraw: () => redraw(),
  tell: notice,
};

const live = new Live(redraw);
ui.live = live;
let isTokenDialogOpen = false;
/** The scroll position to restore when the user has gone back to a page. */
let goTo = 0;

/** The scopes that the access token had when the view was last drawn. */
let scopes = "";

function redraw() {
  if (scopes !== String(granted.scopes)) at("main").replaceChildren(); // draw everything again, because the new scopes allow other buttons
  scopes = String(granted.scopes);
  draw(at("head"), head(live, token.get() ? [h("button", { type: "button", onclick: forget }, "Forget token")] : []));
  draw(at("banner"), banner(live));
  if (!at("main").matches(":hover")) makeRoom();
  const [sign, word] = live.status ? health(live.status, live.problem) : ["…", ""];
  document.title = `${sign} ${live.view?.title || word} · ${live.status?.cluster || "peercron"}`;
  document.body.toggleAttribute("data-cut-off", Boolean(live.problem));
  drawView();
  if (live.denied) askForToken(live.denied);
}

/** Move the content below the alarms. While the pointer is over the content, do not call this: alarms then cover the content and move nothing. */
function makeRoom() {
  const last = at("banner").lastElementChild;
  at("banner").style.height = last ? `${last.offsetTop + last.offsetHeight}px` : "";
}

function drawView() {
  const { view, data, viewProblem } = live;
  if (!view) return;
  const problem = viewProblem && h("p", { class: "alarm bad", key: "problem" }, h("b", {}, "✕ "), viewProblem.message);
  draw(at("main"), problem, data !== null ? view.draw(data) : viewProblem ? null : h("p", { class: "quiet" }, "Loading …"));
  view.drawn?.();
  if (goTo && data !== null) window.scrollTo(0, goTo);
  if (data !== null) goTo = 0;
}

/** Show a notice for a while. `line`: the command line that does the same as the action. */
function notice(kind, line, ...content) {
  const shown = h("p", { class: `notice ${kind}`, title: "click to close", onclick: () => shown.remove() }, h("b", {}, kind === "bad" ? "✕ " : "✓ "), content, h("code", {}, line));
  at("notices").append(shown);
  setTimeout(() => shown.remove(), NOTICE_MS);
}

/** Show a dialog, and call `done` with whether it was confirmed. */
function ask(key, content, buttons, done) {
  const dialog = at("asked");
  draw(dialog, h("form", { method: "dialog", key }, content, h("div", { class: "buttons" }, buttons)));
  dialog.returnValue = "";
  dialog.onclose = () => done(dialog.returnValue === "yes");
  dialog.showModal();
}

async function askForToken(problem) {
  if (isTokenDialogOpen) return;
  isTokenDialogOpen = true;
  live.stop();
  const borrowed = await token.borrow();
  if (borrowed && borrowed !== token.get()) {
    isTokenDialogOpen = false;
    token.set(borrowed);
    return live.retryWithToken();
  }
  const input = h("input", { type: "password", autocomplete: "off", "aria-label": "Access token", placeholder: "pcr_…", autofocus: true });
  const content = [
    h("p", { id: "question" }, "This cluster requires an access token."),
    h("p", {}, quiet(problem.message)),
    h("p", {}, input),
    h("p", {}, quiet("The token is kept until you close all tabs with this page.")),
  ];
  ask(`token ${Date.now()}`, content, h("button", { value: "yes" }, "Use token"), () => {
    isTokenDialogOpen = false;
    token.set(input.value.trim());
    live.retryWithToken();
  });
}

function forget() {
  token.forget();
  live.start();
}

function route() {
  const [word = "", ...rest] = location.hash.replace(/^#\/?/, "").split("?")[0].split("/");
  const name = decodeURIComponent(rest.join("/"));
  const view = (VIEWS[word] || jobs)(ui, name);
  view.title ??= name ? short(name) : PAGES[word];
  live.show(view);
  at("line").textContent = `peercron ${view.line}`;
  const here = { job: "", new: "", edit: "", clone: "", run: "runs", logs: "runs", flow: "flows", queue: "queues" }[word] ?? word;
  draw(
    at("pages"),
    Object.entries(PAGES).map(([path, title]) => h("a", { href: `#/${path}`, "aria-current": path === here ? "page" : null }, title)),
  );
  makeRoom();
  drawView();
}

/** Show in the footer the command for the element that is under the pointer or has the focus. */
function showCommand(event) {
  const pointed = event.target.closest?.("[data-line]");
  at("line").textContent = pointed ? pointed.dataset.line : `peercron ${live.view.line}`;
}

document.addEventListener("pointerover", showCommand);
document.addEventListener("focusin", showCommand);
window.addEventListener("hashchange", () => {
  route();
  at("main").focus({ preventScroll: true });
  goTo = history.state?.y || 0;
  window.scrollTo(0, goTo);
});
document.addEventListener("scrollend", () => history.replaceState({ y: window.scrollY }, "")); // to restore it when the user goes back to this page
setInterval(() => document.hidden || tick(), 1000);
route();
live.start();
