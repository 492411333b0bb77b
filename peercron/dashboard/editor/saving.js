// Saves a draft. Nothing is overwritten unseen: an edit names its revision, and a new job needs a free name.

import { go, href } from "../lib/address.js";
import { ifMatch, Problem, part, write } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { short } from "../lib/text.js";
import { ask } from "../parts/dialog.js";
import { field, select } from "../parts/fields.js";
import { diff } from "../parts/layout.js";
import { nameLink } from "../parts/status.js";
import { failureText, toast } from "../parts/toasts.js";
import { changedKeys, merge, tomlOf, withValueAt } from "./definitions.js";

/**
 * @typedef {import("./draft.js").Draft} Draft
 * @typedef {import("./draft.js").Stored} Stored
 */

/** @param {Draft} draft */
export async function save(draft) {
  if (draft.isSaving || draft.isSaved) return;
  const { view } = live;
  draft.isSaving = true;
  live.redraw();
  try {
    if (!(await draft.check()) || !draft.planned) return toast("Nothing was saved. The checks say why.", "warn");
    const job = await store(draft, draft.planned.job);
    if (!job) return;
    draft.isSaved = true;
    toast(["Saved ", nameLink(job.key), ` as revision ${job.revision_number}`]);
    if (live.view === view) go(href("job", job.key));
  } catch (error) {
    const isOutdated = error instanceof Problem && error.status === 412;
    toast(
      isOutdated
        ? "Nothing was saved: somebody has changed the job meanwhile. Your draft is kept."
        : failureText(error),
      "bad",
    );
  } finally {
    draft.isSaving = false;
    live.refresh();
  }
}

/**
 * @param {Draft} draft
 * @param {string} key the name that the draft has
 * @returns {Promise<Api.JobView | null>} null: the user has cancelled
 */
async function store({ base, toml, definition }, key) {
  const [body, type] = toml === null ? [definition, "application/json"] : [toml, "application/toml"];
  if (!base) return write("/v1/jobs", body, { type });
  const [path, headers] = [`/v1/jobs/${part(base.job.key)}`, ifMatch(base.job.revision)];
  if (key === base.job.key) return write(path, body, { method: "PUT", type, headers });
  const [from, to] = [short(base.job.key), short(key)];
  const answer = await ask({
    title: "Move or copy?",
    text: `A move renames ${from} to ${to}, and keeps its runs, problems and flows. After a copy, both jobs are scheduled.`,
    content: field(
      "Save it as",
      select(
        [
          ["move", `A move to ${to}`],
          ["copy", `A copy; ${from} stays as it is`],
        ],
        { name: "how" },
      ),
    ),
    verb: "Save",
  });
  if (!answer) return null;
  // The owner's next apply would prune a copy that has its name.
  return answer.how === "copy"
    ? write("/v1/jobs", withValueAt(definition, "owner", undefined))
    : write(`${path}:move`, body, { type, headers });
}

/** Show what somebody else has changed, and put the user's changes on top of it. @param {Draft} draft @param {Stored} theirs */
export async function resolveConflict(draft, theirs) {
  if (!(await draft.check()) && draft.toml !== null)
    return toast("Mend the TOML first, so that it can be merged.", "warn");
  const { clashes } = merge(draft.initial, draft.definition, theirs.definition);
  /** @param {string} sign @param {Record<string, unknown>} definition @param {string} key */
  const line = (sign, definition, key) =>
    key in definition ? [`${sign} ${tomlOf({ [key]: definition[key] }).split("\n")[1]}`] : [];
  const lines = changedKeys(draft.initial, theirs.definition).flatMap((key) => [
    ...line("-", draft.initial, key),
    ...line("+", theirs.definition, key),
  ]);
  const confirmed = await ask({
    title: `Merge with revision ${theirs.job.revision_number}?`,
    text: `${theirs.job.changed_by || "Somebody"} has made these changes. Your draft takes them over. Nothing is saved yet.`,
    content: [
      diff(lines),
      clashes.length > 0 &&
        h("p", { class: "error-line" }, `You have both changed ${clashes.join(", ")}. There, your value counts.`),
    ],
    verb: "Merge",
  });
  if (confirmed) draft.rebase(theirs);
}
