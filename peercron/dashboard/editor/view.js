// The view that creates, edits and clones a job.

import { go, href, param } from "../lib/address.js";
import { orProblem, read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { has, ownNamespaces, somewhere } from "../lib/rights.js";
import { counted, splitKey } from "../lib/text.js";
import { readersZone } from "../lib/time.js";
import { button, segments } from "../parts/buttons.js";
import { field, textarea, withValue } from "../parts/fields.js";
import { head } from "../parts/layout.js";
import { toast } from "../parts/toasts.js";
import { withValueAt } from "./definitions.js";
import { Draft, readStored } from "./draft.js";
import { form } from "./form.js";
import { preview } from "./preview.js";
import { save } from "./saving.js";

/** @typedef {{draft: Draft, names: import("./form.js").Names}} Editing */

/** @param {string} key */
export function editView(key) {
  return editor(`Edit ${splitKey(key).name}`, key, async () => {
    const stored = await readStored(key);
    return new Draft(stored.definition, stored);
  });
}

/** @param {string} key */
export function cloneView(key) {
  return editor(`Clone ${splitKey(key).name}`, key, async () => {
    const { definition } = await readStored(key);
    return new Draft({ ...withValueAt(definition, "owner", undefined), name: `${definition.name}-copy` }, null);
  });
}

export function newView() {
  const definition = {
    name: "hello",
    schedule: "*/5 * * * *",
    timezone: readersZone(),
    shell: "echo hello from $PEERCRON_NODE",
  };
  return editor("New job", "", async (names) => {
    const { workers } = await names;
    const namespace = has("jobs", param("namespace")) ? param("namespace") : ownNamespaces("jobs")[0];
    const group = workers.get(namespace || "default")?.[0];
    return new Draft({ ...definition, ...(namespace && { namespace }), ...(group && { workers: [group] }) }, null);
  });
}

/**
 * @param {string} title
 * @param {string} key the job that the user came from
 * @param {(names: Promise<Editing["names"]>) => Promise<Draft>} begin
 * @returns {import("../lib/live.js").View<Editing>}
 */
function editor(title, key, begin) {
  /** @type {Editing | undefined} */
  let editing;
  return {
    title,
    hasDraft: () => Boolean(editing?.draft.hasChanges),
    changedBy: ({ kind, name }) => kind === "job" && name === key,
    async load(signal) {
      if (!editing) {
        const reading = readNames();
        const [draft, names] = await Promise.all([begin(reading), reading]);
        editing ??= { draft, names };
      }
      await Promise.all([editing.draft.check(true), editing.draft.lookForChanges(signal)]);
      return editing;
    },
    draw({ draft, names }) {
      const { namespace, name } = splitKey(key);
      /** @type {[string, string][]} */
      const crumbs = key
        ? [
            [namespace, href("jobs", "", { namespace })],
            [name, href("job", key)],
          ]
        : [];
      const notation = segments(
        "Notation",
        [
          ["form", "Form"],
          ["toml", "TOML"],
        ],
        draft.toml === null ? "form" : "toml",
        (chosen) => show(draft, chosen),
      );
      return [
        head({ crumbs: [["Jobs", href("jobs")], ...crumbs], title, actions: notation }),
        h(
          "div",
          // Input during or after a save would be lost.
          { class: "split wide editor", inert: draft.isSaving || draft.isSaved },
          draft.toml === null ? form(draft, names) : tomlPane(draft),
          preview(draft),
        ),
        footer(draft, key ? href("job", key) : href("jobs")),
      ];
    },
  };
}

/** Read the names that the form suggests. It works without them, too. */
async function readNames() {
  const reads = [read("/v1/channels"), read("/v1/calendars"), read("/v1/pools"), read("/v1/namespaces")];
  const [lists] = await Promise.all([Promise.all(reads.map(orProblem)), live.knowRights()]);
  const [channels, calendars, pools] = ["channels", "calendars", "pools"].map((kind, index) =>
    (lists[index][kind] ?? []).map((/** @type {{name: string}} */ { name }) => name),
  );
  /** @type {{name: string, workers: string[]}[]} */
  const namespaces = lists[3].namespaces ?? [];
  return { channels, calendars, pools, workers: new Map(namespaces.map(({ name, workers }) => [name, workers])) };
}

/** @param {Draft} draft @param {string} notation */
async function show(draft, notation) {
  if (notation === "toml") await draft.showToml();
  else if (!(await draft.showForm())) toast("The form cannot show TOML with an error. The checks name it.", "warn");
}

/** @param {Draft} draft */
function tomlPane(draft) {
  const text = textarea({
    class: "mono toml",
    name: "toml",
    value: draft.toml,
    oninput: withValue((typed) => draft.setToml(typed)),
  });
  return h(
    "div",
    { class: "pane", key: "toml" },
    h("div", { class: "section" }, field("The job as in jobs.toml", text)),
  );
}

/** @param {Draft} draft @param {string} back */
function footer(draft, back) {
  const { base, hasChanges, isSaving, planned } = draft;
  const isRefused = Boolean(
    draft.theirs ||
      planned?.taken ||
      draft.repeatedNames.length ||
      draft.problem?.errors.length ||
      draft.problem?.status === 403 ||
      (planned && !has("jobs", planned.job)),
  );
  const isRenamed = base && planned && planned.job !== base.job.key;
  const label = !base ? "Create job" : isRenamed ? "Move or copy…" : `Save as revision ${base.job.revision_number + 1}`;
  const actions = [
    button({ label: hasChanges ? "Discard…" : "Back", scope: "read", onclick: () => go(back) }),
    button({
      label,
      ...somewhere("jobs"),
      class: "primary",
      disabled: isRefused || Boolean(base && !hasChanges),
      onclick: () => save(draft),
      props: { "aria-disabled": isSaving || null },
    }),
  ];
  const changes = hasChanges ? counted(Math.max(1, draft.changes.length), "unsaved change") : base && "No changes";
  return h(
    "footer",
    { class: "foot tall saving" },
    h("span", { role: "status" }, isSaving ? "Saving" : changes),
    h("div", { class: "actions end" }, actions),
  );
}
