// The view of one run: its log, or its shards, beside its details.

import { retryFlow } from "../actions/flows.js";
import { repairButton } from "../actions/repairs.js";
import { cancelRun, runAgain } from "../actions/runs.js";
import { silence } from "../actions/silence.js";
import { go, href } from "../lib/address.js";
import { part, read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { toRunFlow } from "../lib/rights.js";
import { capitalized, counted, quoted, short, sizeText } from "../lib/text.js";
import { now, toMs } from "../lib/time.js";
import { Log } from "../log/log.js";
import { button, linkButton } from "../parts/buttons.js";
import { inform } from "../parts/dialog.js";
import { foot, head, notice } from "../parts/layout.js";
import { menuButton } from "../parts/menu.js";
import { empty } from "../parts/states.js";
import { badge, dotted, lookOf, nameText, time } from "../parts/status.js";
import { chosenAttempt, hasLog, readAround } from "./data.js";
import { attemptLink, details } from "./details.js";
import { shardsPane } from "./shards.js";

/** @typedef {import("./data.js").RunData} RunData */

/**
 * @param {string} id
 * @returns {import("../lib/live.js").View<RunData>}
 */
export function runView(id) {
  const log = new Log();
  let job = "";
  return {
    title: "Run",
    async load(signal) {
      /** @type {Api.RunView} */
      const run = await read(`/v1/runs/${part(id)}`, signal);
      job = run.job;
      this.title = `${short(job)} ${lookOf(run.state).word.toLowerCase()}`;
      this.keys = hasLog(run) ? log.keys : undefined;
      if (hasLog(run)) log.show(run.id, chosenAttempt(run));
      return readAround(run, signal);
    },
    changedBy: (event) => event.kind === "run" && event.name === job,
    close: () => log.close(),
    draw: (data) => [
      header(data, log),
      h(
        "div",
        { class: "split", key: "split" },
        h("section", { class: "pane", "aria-label": data.run.shards ? "Shards" : "Log" }, mainPane(data, log)),
        h("aside", { class: "pane desk-only", "aria-label": "Details", tabindex: 0 }, details(data)),
      ),
      h("div", { class: "dock phone-only", key: "dock" }, silenceButton(data), mainButton(data)),
      footer(data, log),
    ],
  };
}

/** @param {RunData} data @param {Log} log */
function header(data, log) {
  const { run, job, flow, old } = data;
  const attempts = run.attempts.length || (old?.attempts ?? 0);
  const since = run.attempts.at(-1)?.started_at ?? run.started_at ?? run.created_at;
  const remark = run.finished_at
    ? ["at ", time(run.finished_at), attempts > 1 && !run.shards && `, after ${counted(attempts, "attempt")}`]
    : ["since ", time(since)];
  const isCancelling = run.cancel_requested && !run.finished_at;
  const flowLink = flow && linkButton("Open flow", flowAddress(run), { icon: "flows" });
  return head({
    crumbs: [["Runs", href("runs")], [time(run.scheduled_for, { day: true, capital: true })]],
    title: job ? h("a", { href: href("job", run.job) }, nameText(run.job)) : nameText(run.job),
    beside: [
      isCancelling ? badge(run.state, "Cancelling") : badge(disconnected(data).length ? "disconnected" : run.state),
      h("span", { class: "muted desk-only" }, remark),
    ],
    actions: [
      h("div", { class: "actions desk-only" }, silenceButton(data), flowLink, mainButton(data)),
      phoneMenu(data, log),
    ],
  });
}

/** @param {Api.RunView} run */
const flowAddress = (run) => href("flow", run.flow, { step: run.job });

/** @param {RunData} data */
function silenceButton({ run, job }) {
  const isWanted = job && lookOf(run.state).tone === "bad";
  return (
    isWanted &&
    button({ label: "Silence…", scope: "run", on: run.job, onclick: () => silence([run.job]), icon: "mute" })
  );
}

/** Return the disconnected attempts of the run and of its listed shards. @param {RunData} data */
function disconnected({ run, shards }) {
  const ofShards = shards && "shards" in shards ? shards.shards.map(({ attempt }) => attempt) : [];
  return [run.attempts.at(-1), ...ofShards].flatMap((attempt) => (attempt?.disconnected ? [attempt] : []));
}

/** @param {RunData} data */
function mainButton({ run, job, flow }) {
  if (job?.application) return null; // its scheduler starts and stops its runs
  if (!run.finished_at) {
    return button({
      label: "Cancel run…",
      scope: "run",
      on: run.job,
      onclick: () => cancelRun(run),
      disabled: run.cancel_requested,
    });
  }
  if (!job) return null;
  if (run.parent) return linkButton(run.element === undefined ? "All shards" : "All parts", href("run", run.parent));
  const look = { icon: "retry", class: lookOf(run.state).tone === "bad" ? "primary" : "" };
  if (flow && !["retry_failed_parts", "replay_queue"].includes(run.repair?.kind ?? ""))
    return button({
      label: "Retry from step…",
      ...toRunFlow(flow),
      onclick: () => retryFlow(flow.id, run.job),
      ...look,
    });
  if (run.repair || run.queue) return repairButton(run.repair, look); // a queue delivers its items again by itself
  return button({ label: "Run again…", scope: "run", on: run.job, onclick: () => runAgain(run), ...look });
}

/** On a phone, one menu stands for the pane of details and for the buttons of the log. */
function phoneMenu(/** @type {RunData} */ data, /** @type {Log} */ log) {
  const { run, attempt, flow } = data;
  /** @type {(label: string, onclick: () => unknown) => import("../parts/menu.js").Item} */
  const item = (label, onclick) => ({ label, onclick, scope: "read" });
  const attempts = run.attempts.map((each) =>
    item(`Attempt ${each.n} on ${each.node}: ${lookOf(each.state).word.toLowerCase()}`, () => go(attemptLink(each))),
  );
  const showDetails = () => {
    /** @param {MouseEvent} event */
    const onclick = ({ target }) =>
      target instanceof Element && target.closest("a") && target.closest("dialog")?.close();
    inform("Details", h("div", { class: "run-details", onclick }, details(data)));
  };
  const ofLog = [
    Boolean(log.reader.window.output?.error_line) && item("Go to the error", () => log.goToError()),
    item(log.wraps ? "Do not wrap lines" : "Wrap lines", () => log.toggleWrap()),
    item("Download", () => log.download()),
  ];
  return menuButton(
    attempt ? `Attempt ${attempt.n}` : "More",
    [
      ...(attempts.length > 1 ? attempts.reverse() : []),
      item("Details", showDetails),
      flow && item("Open flow", () => go(flowAddress(run))),
      ...(hasLog(run) ? ofLog : []),
    ],
    { icon: "down", class: "chooser phone-only" },
  );
}

/** @param {RunData} data @param {Log} log */
function mainPane(data, log) {
  const { run, attempt } = data;
  const { not_before, finished_at, reason, state } = run;
  const [away] = disconnected(data);
  const remark = dotted(
    !away && reason !== attempt?.reason && capitalized(reason),
    !finished_at && not_before && toMs(not_before) > now() && ["Not before ", time(not_before)],
    away && [
      `${away.node} does not answer, and the attempt may still run there. It moves at `,
      time(away.moves_at),
      " at the earliest",
    ],
  );
  if (!run.shards && !hasLog(run)) {
    const title = finished_at ? "This slot got no run" : "This run has not started";
    const step = data.job && linkButton("Open the job", href("job", run.job));
    return empty({ icon: lookOf(state).shape, title, text: remark }, step);
  }
  const tone = away ? "warn" : lookOf(state).tone;
  return [
    remark.length > 0 &&
      h(
        "div",
        { class: "remark", key: "remark" },
        notice(tone, remark, repairButton(away?.repair, { class: "small" })),
      ),
    run.shard_summary ? shardsPane(data, run.shard_summary) : log.draw(),
  ];
}

/** @param {RunData} data @param {Log} log */
function footer({ run, attempt }, log) {
  if (!hasLog(run)) return foot(`run show ${quoted(run.id)}`);
  const { output } = log.reader.window;
  const flags = `${attempt === run.attempts.at(-1) ? "" : ` --attempt ${attempt?.n}`}${run.finished_at ? "" : " -f"}`;
  const size = output && !output.missing && `${counted(output.total, "line")} · ${sizeText(output.bytes)}`;
  return foot(`run logs ${quoted(run.id)}${flags}`, size);
}
