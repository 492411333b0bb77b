// The selected jobs, and the bar with the actions for all of them.

import { deleteJobs, pauseJobs, readForDialog, resumeJobs, runJobs } from "../actions/jobs.js";
import { silence } from "../actions/silence.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { counted, numberText } from "../lib/text.js";
import { button } from "../parts/buttons.js";
import { menuButton } from "../parts/menu.js";
import { muted } from "../parts/status.js";

/** Each selected job takes one request. */
const SELECTED_MAX = 10000;

export class Selection {
  /** A job stays selected while a filter hides it. @type {Map<string, Api.JobSummary>} */
  #jobs = new Map();

  /** @param {Api.JobSummary} job */
  has(job) {
    return this.#jobs.has(job.uid);
  }

  /** @param {Api.JobSummary} job */
  toggle(job) {
    if (!this.#jobs.delete(job.uid)) this.#jobs.set(job.uid, job);
    live.redraw();
  }

  clear() {
    this.#jobs.clear();
    live.redraw();
  }

  /** Take over newer summaries of selected jobs. @param {Api.JobSummary[]} jobs */
  update(jobs) {
    for (const job of jobs) if (this.has(job)) this.#jobs.set(job.uid, job);
  }

  /**
   * @param {number} matched the number of jobs that the filter selects
   * @param {string} path the route that lists them
   */
  bar(matched, path) {
    const jobs = [...this.#jobs.values()];
    if (!jobs.length) return null;
    const runnable = jobs.filter(({ application }) => !application);
    /**
     * @param {string} label
     * @param {Api.Scope} scope
     * @param {(keys: string[]) => Promise<unknown>} work
     */
    const action = (label, scope, work, chosen = jobs) => ({
      label,
      scope,
      on: chosen.map(({ key }) => key),
      class: "small",
      onclick: async () => (await work(chosen.map(({ key }) => key))) && this.clear(),
    });
    const selectAll = async () => {
      for (const job of (await readForDialog(path))?.jobs ?? []) this.#jobs.set(job.uid, job);
      live.redraw();
    };
    const resume = action("Resume", "run", resumeJobs);
    // A second pause would replace the end and the note of the first, and Undo would end both.
    const unpaused = jobs.filter(({ paused }) => !paused);
    const note =
      runnable.length < jobs.length &&
      muted(` · ${numberText(jobs.length - runnable.length)} run only in their application`);
    return h(
      "div",
      { class: "notice live selected", key: "selected", role: "group", "aria-label": "Selected jobs" },
      h("span", { class: "grow", role: "status" }, h("b", {}, `${counted(jobs.length, "job")} selected`), note),
      matched !== jobs.length &&
        matched > 0 &&
        matched <= SELECTED_MAX &&
        button({ label: `Select all ${numberText(matched)}`, scope: "read", class: "small quiet", onclick: selectAll }),
      runnable.length > 0 && button(action("Run…", "run", runJobs, runnable)),
      unpaused.length > 0 && button(action("Pause…", "run", pauseJobs, unpaused)),
      unpaused.length < jobs.length && button(resume),
      button(action("Silence…", "run", silence)),
      menuButton("More actions", [{ ...action("Delete…", "jobs", deleteJobs), danger: true }], {
        class: "square small",
      }),
      button({ label: "Clear", scope: "read", class: "small quiet", onclick: () => this.clear() }),
    );
  }
}
