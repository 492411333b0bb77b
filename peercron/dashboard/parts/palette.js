// The palette: finds jobs, pages and commands.

import { pauseJobs, resumeJobs, runJob } from "../actions/jobs.js";
import { silence } from "../actions/silence.js";
import { go, href } from "../lib/address.js";
import { orProblem, Problem, query, read } from "../lib/api.js";
import { draw, h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { may, somewhere } from "../lib/rights.js";
import { capitalized, short } from "../lib/text.js";
import { button } from "./buttons.js";
import { openDialog } from "./dialog.js";
import { input } from "./fields.js";
import { FURTHER_PAGES, MINOR_PLACES, PLACES } from "./places.js";
import { icon, nameText, stateIcon } from "./status.js";

/**
 * @typedef {import("../lib/dom.js").Child} Child
 * @typedef {{group: string, content: Child, choose: () => unknown}} Entry
 */

const JOBS_MAX = 6;
const RUN_ID = /^[\w-]+\/\d+\S*$/;

/** Draw the button that opens the palette on a phone, whose navigation has no search. */
export function phoneSearch() {
  return button({
    label: "Search",
    scope: "read",
    onclick: openPalette,
    icon: "search",
    class: "square quiet phone-only",
  });
}

export function openPalette() {
  if (!document.querySelector("dialog[open]")) new Palette();
}

class Palette {
  /** @type {Entry[]} */
  #entries = [];
  #chosen = 0;
  #searching = new AbortController();
  /** Ends when the entries fit the text. @type {Promise<unknown>} */
  #found = Promise.resolve();

  constructor() {
    const label = "Search or run a command";
    const combobox = { role: "combobox", "aria-controls": "found", "aria-expanded": true, "aria-label": label };
    const handlers = {
      oninput: () => this.#search(),
      onkeydown: (/** @type {KeyboardEvent} */ event) => this.#onKey(event),
    };
    this.field = input({ ...combobox, ...handlers, placeholder: label, autofocus: true });
    this.list = h("div", { class: "found", id: "found", role: "listbox", "aria-label": "Results", tabindex: -1 });
    this.error = h("p", { class: "error-line", hidden: true });
    const bar = h("label", { class: "input" }, icon("search"), this.field, h("kbd", {}, "Esc"));
    this.dialog = openDialog("Search", bar, this.error, this.list);
    this.dialog.classList.add("palette");
    this.dialog.onclick = ({ target }) => target === this.dialog && this.dialog.close();
    this.#search();
  }

  #search() {
    this.#searching.abort();
    this.#searching = new AbortController();
    const [text, { signal }] = [this.field.value.trim(), this.#searching];
    const path = `/v1/overview/jobs${query({ q: text, order: "match", limit: JOBS_MAX })}`;
    const request = text ? orProblem(read(path, signal)) : Promise.resolve({ jobs: [] });
    this.#found = request.then(
      (found) => signal.aborted || this.#show(text, found),
      () => null,
    );
  }

  /** @param {string} text @param {Api.JobSummaries | Problem} found */
  #show(text, found) {
    const hasFailed = found instanceof Problem;
    [this.error.hidden, this.error.textContent] = [
      !hasFailed,
      hasFailed ? `No jobs can be found. ${capitalized(found.message)}` : "",
    ];
    const jobs = hasFailed ? [] : found.jobs;
    [this.#entries, this.#chosen] = [[...jobs.map(jobEntry), ...pages(text), ...commands(text, jobs[0])], 0];
    this.#draw();
  }

  #draw() {
    const groups = [...new Set(this.#entries.map(({ group }) => group))].map((group) => {
      const options = this.#entries.map((entry, index) => entry.group === group && this.#option(entry, index));
      const list = h("ul", { class: "items plain", role: "group", "aria-label": group }, options);
      return [h("h3", { "aria-hidden": true }, group), list];
    });
    draw(this.list, groups);
    this.field.setAttribute("aria-activedescendant", `found-${this.#chosen}`);
    this.list.querySelector("[aria-current]")?.scrollIntoView({ block: "nearest" });
  }

  /** @param {Entry} entry @param {number} index */
  #option(entry, index) {
    const isChosen = index === this.#chosen;
    const state = { role: "option", "aria-selected": isChosen, "aria-current": isChosen || null };
    return h(
      "li",
      { ...state, id: `found-${index}`, onclick: () => this.#choose(entry) },
      entry.content,
      isChosen && h("kbd", {}, "Enter"),
    );
  }

  /** @param {Entry | undefined} entry */
  #choose(entry) {
    if (!entry || !this.dialog.open) return;
    this.dialog.close();
    entry.choose();
  }

  /** @param {KeyboardEvent} event */
  async #onKey(event) {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step && event.key !== "Enter") return;
    event.preventDefault();
    await this.#found;
    if (!step) return this.#choose(this.#entries[this.#chosen]);
    this.#chosen = (this.#chosen + step + this.#entries.length) % this.#entries.length;
    this.#draw();
  }
}

/**
 * @param {Api.JobSummary} job
 * @returns {Entry}
 */
function jobEntry({ key, condition }) {
  const content = [stateIcon(condition), h("span", { class: "name" }, nameText(key))];
  return { group: "Jobs", content, choose: () => go(href("job", key)) };
}

/**
 * @param {string} text
 * @returns {Entry[]}
 */
function pages(text) {
  return [...PLACES, ...MINOR_PLACES, ...(text ? FURTHER_PAGES : [])]
    .filter(({ title }) => title.toLowerCase().includes(text.toLowerCase()))
    .map((place) => ({
      group: "Pages",
      content: [icon(place.icon), h("span", {}, place.title)],
      choose: () => go(href(place.word)),
    }));
}

/**
 * @param {string} text
 * @param {Api.JobSummary | undefined} job the best match
 * @returns {Entry[]}
 */
function commands(text, job) {
  /** @type {(scope: Api.Scope, name: string, label: string, choose: () => unknown) => Entry | false} */
  const command = (scope, name, label, choose) =>
    may(scope === "jobs" ? somewhere(scope) : { scope, on: job?.key }) &&
    (scope === "read" || live.canWrite) && { group: "Commands", content: [icon(name), h("span", {}, label)], choose };
  return [
    RUN_ID.test(text) && command("read", "runs", `Open run ${text}`, () => go(href("run", text))),
    job && !job.application && command("run", "play", `Run ${short(job.key)}…`, () => runJob(job.key)),
    job?.paused === false && command("run", "pause", `Pause ${short(job.key)}…`, () => pauseJobs([job.key])),
    job?.paused && command("run", "play", `Resume ${short(job.key)}`, () => resumeJobs([job.key])),
    job && command("run", "mute", `Silence ${short(job.key)}…`, () => silence([job.key])),
    "new job".includes(text.toLowerCase()) && command("jobs", "plus", "New job", () => go(href("new"))),
    text && command("read", "log", `Find “${text}” in all logs`, () => go(href("logs", "", { q: text }))),
  ].filter((entry) => typeof entry === "object");
}
