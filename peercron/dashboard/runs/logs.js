// Finds a text in all logs, and follows several logs beside each other.

import { href, param } from "../lib/address.js";
import { orProblem, part, query, read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { quoted } from "../lib/text.js";
import { HOUR, inNotation } from "../lib/time.js";
import { Log } from "../log/log.js";
import { OutputParser, textOf } from "../log/parser.js";
import { patternOf } from "../log/search.js";
import { searchField } from "../parts/fields.js";
import { foot, head, notice, page } from "../parts/layout.js";
import { empty, loaded } from "../parts/states.js";
import { badge, nameLink, time } from "../parts/status.js";
import { table } from "../parts/table.js";
import { hasLog } from "../run/data.js";
import { filter, LOGS_MAX, PERIODS, runsHeader } from "./list.js";

/** Each search reads the outputs on all nodes, so it waits for a pause in the typing. */
const TYPING_MS = 400;
/** A node may need this long to ask the other members, and to fetch outputs from workers. */
const SEARCH_MS = 45000;

/** @param {string} ids of runs, separated by commas; empty: the search */
export const logsView = (ids) => (ids ? besideEachOther(ids.split(",").slice(0, LOGS_MAX)) : search());

/** @returns {import("../lib/live.js").View<{text: string, found: Api.FoundLines | import("../lib/api.js").Problem | null}>} */
function search() {
  let isTyping = false;
  /** @param {string} q */
  function onTyped(q) {
    isTyping = true;
    live.setParams({ q });
  }
  return {
    title: "Search of logs",
    every: HOUR,
    async load(signal) {
      const text = param("q");
      if (isTyping) await new Promise((resolve) => setTimeout(resolve, TYPING_MS));
      signal.throwIfAborted();
      isTyping = false;
      const path = `/v1/logs${query({ text, since: param("since") })}`;
      return { text, found: text ? await orProblem(read(path, signal, SEARCH_MS)) : null };
    },
    draw({ text, found }) {
      const start = empty({
        icon: "log",
        title: "Find a text in the logs of all runs",
        text: "Case does not matter.",
      });
      return [
        runsHeader("logs"),
        h(
          "div",
          { class: "toolbar run-filters", key: "toolbar" },
          searchField("Find in all logs", param("q"), onTyped),
          filter("Period", "since", PERIODS),
        ),
        page({ class: "flush" }, found ? loaded(found, (lines) => results(text, lines)) : start),
        foot(`logs grep ${quoted(text || "TEXT")} --since ${quoted(param("since") || "24h")}`),
      ];
    },
  };
}

/** Return a line without its escape sequences. @param {string} line */
const shown = (line) => textOf(new OutputParser().write(`${line}\n`).flat());

/** @param {Api.SearchGap} gap */
function gapLine({ job, run, node, outputs, why }) {
  const logs = outputs === 1 ? "a log" : outputs ? `${outputs} logs` : "logs";
  const owner = (job || run) && [" of ", nameLink(job || run, run ? href("run", run) : href("job", job))];
  return h("div", {}, `Not searched: ${logs}`, owner, node && ` on ${node}`, `: ${inNotation(why)}.`);
}

/** @param {string} text @param {Api.FoundLines} found */
function results(text, { lines, more, unsearched, gaps = [] }) {
  /** @type {import("../parts/table.js").Column<Api.FoundLine>[]} */
  const columns = [
    ["Job", ({ job, run }) => nameLink(job || run, href("run", run, { q: text }))],
    [
      "Line",
      ({ line }) =>
        h(
          "code",
          {},
          shown(line)
            .split(new RegExp(`(${patternOf(text).source})`, "iu"))
            .map((each, index) => (index % 2 ? h("mark", {}, each) : each)),
        ),
    ],
    ["Node", ({ node }) => node, "nowrap"],
    ["Slot", ({ scheduled_for }) => time(scheduled_for || null), "num"],
  ];
  const list = table({ label: "Lines", columns, rows: lines, key: (line) => `${lines.indexOf(line)}`, class: "flush" });
  const title = unsearched.length
    ? `“${text}” was not found, but not all was searched`
    : `No log of this period has “${text}”`;
  return [
    gaps.length > 0
      ? notice("warn", gaps.map(gapLine))
      : unsearched.length > 0 && notice("warn", `The logs on ${unsearched.join(", ")} could not be searched.`),
    more && notice("idle", `Only ${lines.length} of the lines are shown. Choose a longer text or a shorter period.`),
    lines.length ? list : empty({ title }),
  ];
}

/**
 * @param {string[]} ids
 * @returns {import("../lib/live.js").View<Api.RunView[]>}
 */
function besideEachOther(ids) {
  const logs = ids.map(() => new Log({ narrow: true, address: false }));
  return {
    title: "Logs",
    changedBy: ({ run }) => ids.includes(run ?? ""),
    close() {
      for (const log of logs) log.close();
    },
    async load(signal) {
      /** @type {Api.RunView[]} */
      const runs = await Promise.all(ids.map((id) => read(`/v1/runs/${part(id)}`, signal)));
      for (const [index, run] of runs.entries()) if (hasLog(run)) logs[index].show(run.id, run.attempts.at(-1));
      return runs;
    },
    draw(runs) {
      const panes = runs.map((run, index) => {
        const title = h(
          "h2",
          { class: "section row wrap" },
          nameLink(run.job, href("run", run.id)),
          time(run.scheduled_for),
          badge(run.state),
        );
        return h(
          "section",
          { class: "pane" },
          title,
          hasLog(run) ? logs[index].draw() : empty({ icon: "log", title: "This run has no log of its own" }),
        );
      });
      return [
        head({ crumbs: [["Runs", href("runs")]], title: "Logs" }),
        h("div", { class: "beside" }, panes),
        foot(`run logs ${quoted(ids[0])} -f`),
      ];
    },
  };
}
