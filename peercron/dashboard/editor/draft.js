// The job that is being edited, as a definition or as TOML, and what the node says about it.

import { exactJson, orProblem, Problem, part, query, read, readText, send, textOf } from "../lib/api.js";
import { live } from "../lib/live.js";
import { readersZone } from "../lib/time.js";
import { changedKeys, isEqual, merge, tomlOf, withValueAt } from "./definitions.js";

/**
 * @typedef {import("./definitions.js").Definition} Definition
 * @typedef {Api.Change & {definition: Definition, toml: string}} Planned
 * @typedef {{job: Api.JobView, definition: Definition}} Stored a revision of the job in the cluster
 */

const PAUSE_MS = 250;

/**
 * Return what saving a job would do.
 * @param {Definition | string} job
 * @param {string} replaces the key of the job that it replaces
 * @returns {Promise<Planned>}
 */
async function plan(job, replaces) {
  const [type, body] = typeof job === "string" ? ["toml", job] : ["json", JSON.stringify({ jobs: [job] })];
  const path = `/v1/plan${query({ draft: 1, replaces, timezone: readersZone(), consistency: "stale" })}`;
  const response = await send(path, { method: "POST", headers: { "Content-Type": `application/${type}` }, body });
  const text = await textOf(response);
  return { ...JSON.parse(text).changes[0], definition: exactJson(text).changes[0].definition };
}

/**
 * Read a job. Its revision is read first, so that a change in between makes a save fail instead of hiding.
 * @param {string} key
 * @param {Api.JobView} [job]
 * @returns {Promise<Stored>}
 */
export async function readStored(key, job) {
  const known = job ?? (await read(`/v1/jobs/${part(key)}`));
  const planned = await orProblem(plan(await readText(`/v1/export?format=toml&name=${part(key)}`), key));
  if (planned instanceof Problem && !planned.errors.length) throw planned;
  const definition = planned instanceof Problem ? await readRefused(key) : planned.definition;
  // Without the key `paused`, a save neither begins nor ends a pause.
  return { job: known, definition: withValueAt(definition, "paused", undefined) };
}

/** Read a stored job that the node would refuse today, in the form that a plan has. @param {string} key */
async function readRefused(key) {
  const { owner, jobs } = exactJson(await readText(`/v1/export?name=${part(key)}`));
  const { pause: _pause, done: _done, declared_params = {}, ...definition } = { ...(owner && { owner }), ...jobs[0] };
  for (const [name, declared] of Object.entries(declared_params)) {
    const given = definition.params?.[name];
    definition.params = {
      ...definition.params,
      [name]: { ...(given !== undefined && { default: given }), ...declared },
    };
  }
  return definition;
}

export class Draft {
  /** The text, while the user edits TOML. @type {string | null} */
  toml = null;
  /** The node's answer for the last valid draft. @type {Planned | null} */
  planned = null;
  /** Why the last check has failed. @type {Problem | null} */
  problem = null;
  /** The job as somebody else has changed it meanwhile. @type {Stored | "deleted" | null} */
  theirs = null;
  /** The rows of `env` and `params`. Unlike a table, they can have an empty name. @type {Record<string, [string, any][]>} */
  rows = {};
  /** True: a word is typed into a list, but not yet added. */
  hasNewWord = false;
  isSaving = false;
  isSaved = false;
  #isChecked = false;
  #timer = 0;
  /** Counts the changes, so that the answer for an older draft is dropped. */
  #version = 0;
  /** The last text of the user, with its comments. It is shown again if the form has changed nothing. */
  #written = { toml: "", definition: {} };

  /**
   * @param {Definition} definition
   * @param {Stored | null} base null: the job is new
   */
  constructor(definition, base) {
    this.base = base;
    this.initial = this.definition = definition;
    this.#take(definition);
  }

  get changes() {
    return changedKeys(this.initial, this.definition);
  }

  get hasChanges() {
    const hasNewText = this.toml !== null && this.toml !== this.#written.toml;
    return !this.isSaved && (this.changes.length > 0 || this.hasNewWord || hasNewText);
  }

  /** Return the error at a path such as "retry.max". @param {string} path */
  errorAt(path) {
    return this.problem?.errors.find((error) =>
      `${error.path}.`
        .replace(/^jobs\[0\]\./, "")
        .replace(/^notify\.$/, "notify.to.") // the short form
        .replace("[", ".")
        .startsWith(`${path}.`),
    )?.message;
  }

  /** Names that stand in two rows. The table would keep only one of them. */
  get repeatedNames() {
    const lists = this.toml === null ? Object.values(this.rows).map((rows) => rows.map(([name]) => name)) : [];
    return lists.flatMap((names) => names.filter((name, index) => name && names.indexOf(name) < index));
  }

  /** @param {Record<string, unknown>} values by their paths; `undefined` removes a key */
  set(values) {
    for (const [path, value] of Object.entries(values)) this.definition = withValueAt(this.definition, path, value);
    this.#changed();
  }

  /** @param {"env" | "params"} key @param {[string, any][]} rows */
  setRows(key, rows) {
    this.rows[key] = rows;
    this.set({ [key]: Object.fromEntries(rows.filter(([name]) => name)) });
  }

  /** @param {string} toml */
  setToml(toml) {
    this.toml = toml;
    this.#changed();
  }

  async showToml() {
    await this.check();
    if (this.toml !== null) return;
    const fresh = this.problem || !this.planned ? tomlOf(this.definition) : this.planned.toml;
    if (!isEqual(this.#written.definition, this.definition))
      this.#written = { toml: fresh, definition: this.definition };
    this.toml = this.#written.toml;
    live.redraw();
  }

  /** Returns false if the text has an error, because the form could not show it. */
  async showForm() {
    if (this.toml === null) return true;
    if (!(await this.check()) && this.toml !== this.#written.toml) return false;
    [this.#written, this.toml] = [{ toml: this.toml, definition: this.definition }, null];
    live.redraw();
    return true;
  }

  /**
   * Ask the node about the draft. Returns whether it is valid.
   * @param {boolean} [again] true: also if the node has found it valid, because names and next runs change
   */
  async check(again = false) {
    clearTimeout(this.#timer);
    if (this.#isChecked && !again) return true;
    const version = this.#version;
    const answer = await plan(this.toml ?? this.definition, this.base?.job.key ?? "").catch((error) => {
      if (!(error instanceof Problem)) throw error;
      if (error.status === 401) live.onDenied(error);
      return error;
    });
    if (version !== this.#version) return false;
    const isRefused = answer instanceof Problem;
    [this.problem, this.#isChecked] = [isRefused ? answer : null, !isRefused];
    if (!isRefused) this.planned = answer;
    if (!isRefused && this.toml !== null) this.#take(answer.definition);
    live.redraw();
    return !isRefused;
  }

  /** Find out whether somebody else has changed or deleted the job. @param {AbortSignal} [signal] */
  async lookForChanges(signal) {
    const { base } = this;
    if (!base || this.isSaving) return;
    /** @type {Api.JobView | Problem} */
    const job = await orProblem(read(`/v1/jobs/${part(base.job.key)}`, signal));
    if (job instanceof Problem && job.status !== 404) throw job;
    if (this.base !== base) return;
    if (job instanceof Problem) this.theirs = "deleted";
    else if (job.revision > (this.theirs && this.theirs !== "deleted" ? this.theirs : base).job.revision) {
      const stored = await readStored(base.job.key, job);
      if (this.base !== base) return;
      // A pause changes the revision, but nothing that the user edits.
      const isUntouched = isEqual(stored.definition, base.definition);
      [this.base, this.theirs] = isUntouched ? [stored, null] : [base, stored];
    }
  }

  /** Continue from their revision, with the changes of this draft. @param {Stored} theirs */
  rebase(theirs) {
    this.#take(merge(this.initial, this.definition, theirs.definition).merged);
    [this.base, this.initial, this.theirs] = [theirs, theirs.definition, null];
    if (this.toml !== null) this.toml = tomlOf(this.definition);
    this.#changed();
  }

  /** Continue as a new job, because the old one was deleted. */
  detach() {
    [this.base, this.initial, this.theirs] = [null, {}, null];
    this.#changed();
  }

  /** @param {Definition} definition */
  #take(definition) {
    this.definition = definition;
    this.rows = { env: Object.entries(definition.env ?? {}), params: Object.entries(definition.params ?? {}) };
  }

  #changed() {
    this.#version++;
    this.#isChecked = false;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.check(), PAUSE_MS);
    live.redraw();
  }
}
