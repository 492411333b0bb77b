// The card "Why it runs", and the dialog that explains a past slot.

import { href } from "../lib/address.js";
import { part, read } from "../lib/api.js";
import { draw, h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { has } from "../lib/rights.js";
import { capitalized, counted, short, splitKey } from "../lib/text.js";
import { fieldValue, now, relative, toMs } from "../lib/time.js";
import { inform } from "../parts/dialog.js";
import { field, input, withValue } from "../parts/fields.js";
import { card } from "../parts/layout.js";
import { loaded } from "../parts/states.js";
import { icon, lookOf, stateIcon, time } from "../parts/status.js";
import { failureText } from "../parts/toasts.js";

/**
 * @typedef {import("../lib/dom.js").Child} Child
 * @typedef {{explanation: Api.Explanation, lock?: Api.LockView}} Reasons
 */

/** The state whose icon a topic has. Other topics only inform. @type {Record<string, string>} */
const STATES = { time: "warn", pause: "paused", disconnection: "warn", capacity: "warn", upstream: "waiting" };
/** An instant in a sentence of the node. One without a zone is in the zone of the job's schedule. */
const INSTANT = /(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?: UTC| [A-Z]\w+\/[\w/+-]+)?)/;
/** The start of a sentence about a run. The rest quotes its output, whose instants must stay as they are. */
const OUTCOME = /^(the [\w ]+ was )?[\d-]+ [\d:]+: /;

/** @param {Api.JobView} job @param {AbortSignal} signal @returns {Promise<Reasons>} */
export async function readReasons(job, signal) {
  const { namespace, name } = splitKey(lockKey(job));
  if (job.lock) await live.knowRights(signal);
  const [explanation, lock] = await Promise.all([
    read(`/v1/jobs/${part(job.key)}/explain`, signal),
    job.lock && !job.lock_per && has("read", namespace) && read(`/v1/locks/${part(namespace)}/${part(name)}`, signal),
  ]);
  return { explanation, lock };
}

/** @param {Api.JobView} job */
const lockKey = ({ lock, namespace }) => (lock?.includes("/") ? lock : `${namespace}/${lock}`);

/** @param {string | undefined} state @param {...Child} text */
const reason = (state, ...text) =>
  h("li", {}, state ? stateIcon(state, "") : icon("right", "idle"), h("span", {}, text));

/** @param {Api.JobView} job @param {Reasons | import("../lib/api.js").Problem} result */
export function reasonsCard(job, result) {
  const end = h("button", { class: "link", onclick: () => explainSlot(job) }, "Explain a past slot");
  const content = loaded(result, (reasons) => h("div", { class: "body" }, reasonList(job, reasons)));
  return card({ title: job.paused ? "Why it does not run" : "Why it runs", end }, content);
}

/** @param {Api.JobView} job @param {Reasons} reasons */
function reasonList(job, { explanation: { why, topics, nodes }, lock }) {
  const isPaused = topics.includes("pause");
  // With more than one sentence about the trigger, something is wrong with the next slot, and the node says what.
  const isPlain =
    job.next && job.in_words && job.mode !== "slice" && topics.filter((each) => each === "trigger").length === 1;
  const hidden = ["last", "workers", isPlain && "trigger"];
  const sentences = why.map((text, at) => !hidden.includes(topics[at]) && reason(STATES[topics[at]], sentence(text)));
  const able = nodes.filter((node) => node.may_run).length;
  const isLocked = lock && lock.holders.length + lock.lost.length > 0;
  const source = job.schedule && [", from ", h("code", {}, job.schedule)];
  return h(
    "ul",
    { class: "reasons" },
    isPlain && job.next && reason("ok", "Next slot ", h("b", {}, time(job.next)), `, ${relative(job.next)}`, source),
    sentences,
    !isPaused && reason("ok", "Not paused", isPlain && ", and no calendar excludes the slot"),
    !job.workers &&
      !job.application && [
        reason(able ? "ok" : "warn", `${able} of ${counted(nodes.length, "member")} may run it`),
        able > 0 && nodes.map((node) => !node.may_run && reason("skipped", `Not on ${node.node}: ${node.why}`)),
      ],
    job.incumbent && reason(undefined, "Its primary is ", h("b", {}, job.incumbent)),
    job.line?.length ? reason(undefined, `Next turns: ${job.line.join(", ")}`) : null,
    lock &&
      reason(isLocked ? "waiting" : "ok", "Lock ", h("b", {}, short(lockKey(job))), isLocked ? " is held" : " is free"),
    job.lock_per &&
      reason(undefined, "One lock ", h("b", {}, `${short(lockKey(job))}.…`), ` for each value of ${job.lock_per}`),
  );
}

/**
 * Draw a sentence of the node, with its instants in the notation of the page.
 * @param {string} text
 * @param {string} [zone] of the instants that name none; without it, they stay text
 */
function sentence(text, zone) {
  const own = OUTCOME.exec(text)?.[0] ?? text;
  const pieces = capitalized(own).split(INSTANT);
  return [pieces.map((piece, index) => (index % 2 ? instantOf(piece, zone) : piece)), text.slice(own.length)];
}

/** @param {string} text such as "2026-12-01 08:00:00 Europe/Berlin" @param {string} [zone] */
function instantOf(text, zone) {
  const [day, clock, timeZone = zone] = text.split(" ");
  if (!timeZone) return text;
  const wall = toMs(`${day}T${clock}Z`);
  /** @param {number} at */
  const offset = (at) => toMs(`${new Date(at).toLocaleString("sv", { timeZone }).replace(" ", "T")}Z`) - at;
  try {
    return time(wall - offset(wall - offset(wall)));
  } catch {
    return text; // the browser does not know the zone
  }
}

/** Ask for a past minute, and show what has become of its slots. @param {Api.JobView} job */
function explainSlot(job) {
  const answer = h("div", { "aria-live": "polite" });
  let asked = "";
  /** @param {string} local */
  async function explain(local) {
    asked = local;
    if (!local) return;
    const content = await read(`/v1/jobs/${part(job.key)}/slot?at=${part(new Date(local).toJSON())}`).then(
      (explanation) => slotReasons(explanation, job.timezone ?? "UTC"),
      (error) => h("p", { class: "error-line" }, failureText(error)),
    );
    if (asked === local) draw(answer, content);
  }
  const value = fieldValue(job.last?.scheduled_for ?? now());
  const minute = input({ type: "datetime-local", value, max: fieldValue(now()), oninput: withValue(explain) });
  inform(`Explain a past slot of ${short(job.key)}`, field("Minute of the slot", minute), answer);
  explain(value);
}

/** @param {Api.SlotExplanation} explanation @param {string} zone */
function slotReasons({ why, runs, missing }, zone) {
  /** @param {MouseEvent} event */
  const onclick = ({ target }) => target instanceof Element && target.closest("dialog")?.close();
  const links = runs.map(({ id, state }) =>
    reason(state, `${lookOf(state).word} `, h("a", { class: "link", href: href("run", id), onclick }, "Open the run")),
  );
  const sentences = why.map((text) => reason(undefined, sentence(text, zone)));
  return h(
    "ul",
    { class: "reasons" },
    sentences,
    links,
    missing.map((gap) => reason("warn", capitalized(gap.why))),
  );
}
