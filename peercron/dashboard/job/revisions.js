// The revisions of a job: their list, the comparison of two, and the dialog that restores one.

import { restoreRevision } from "../actions/revisions.js";
import { href, param } from "../lib/address.js";
import { Problem, part, query, read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized, counted, numberText } from "../lib/text.js";
import { button } from "../parts/buttons.js";
import { field, select, withValue } from "../parts/fields.js";
import { card, diff } from "../parts/layout.js";
import { empty, loaded } from "../parts/states.js";
import { dotted, muted, time } from "../parts/status.js";

const BRIEF_ROWS = 4;

/** @param {Api.JobView} job @param {Api.RevisionList | Problem} result @param {boolean} isBrief */
export function revisionsCard(job, result, isBrief) {
  const hasOthers = job.revision_number > 1;
  const end =
    isBrief && hasOthers && h("a", { class: "link", href: href("job", job.key, { tab: "revisions" }) }, "Compare");
  const content = loaded(result, ({ revisions }) => {
    const items = revisions.slice(0, isBrief ? BRIEF_ROWS : undefined).map((each) => item(job, each, isBrief));
    return h("ul", { class: "items revisions" }, items);
  });
  return card({ title: "Revisions", end, class: "grow" }, content);
}

/** @param {Api.JobView} job @param {Api.RevisionView} revision @param {boolean} isBrief */
function item(job, revision, isBrief) {
  const { number, at, author, source, current, summary, runs, failed = 0 } = revision;
  const hasDetails = current || !isBrief;
  const origin = [author, hasDetails && source && `from ${source}`, !current && at && time(at)].filter(Boolean);
  const counts = !(current && isBrief) && runs ? `${counted(runs, "run")}, ${numberText(failed)} failed` : "";
  const props = { "aria-label": `Restore revision ${number}…` };
  const restoring = button({
    label: "Restore…",
    scope: "jobs",
    on: job.key,
    class: "small",
    props,
    onclick: () => restoreRevision(job, number),
  });
  return h(
    "li",
    { key: number, "data-row": !isBrief },
    h("span", { class: "tag" }, number),
    h("span", {}, h("b", {}, summary), current && [" ", muted("· current")]),
    current ? h("span", { class: "small muted" }, at && time(at)) : restoring,
    h(
      "span",
      { class: "below small muted" },
      dotted(origin.length > 0 && origin.map((each, index) => [index > 0 && ", ", each]), counts),
    ),
    hasDetails &&
      !(isBrief && number === 1) &&
      revision.diff.length > 0 &&
      h("div", { class: "below lines" }, diff(revision.diff)),
  );
}

/** Read the changes between the revisions of the address. @param {Api.JobView} job @param {AbortSignal} signal */
export const readComparison = (job, signal) =>
  read(`/v1/jobs/${part(job.key)}/diff${query({ from: param("from"), to: param("to") })}`, signal);

/** @param {Api.RevisionList | Problem} list @param {Api.Comparison | Problem} result */
export function compareCard(list, result) {
  if (list instanceof Problem) return null;
  if (list.revisions.length < 2) {
    return card({ title: "Compare" }, empty({ icon: "edit", title: "It has only one revision" }));
  }
  /** @type {[string, string][]} */
  const choices = list.revisions.map(({ number }) => [String(number), `Revision ${number}`]);
  const shown = result instanceof Problem ? { from: param("from"), to: param("to") } : result;
  /** @param {"from" | "to"} side */
  const chooser = (side) => {
    const onchange = withValue((value) => live.setParams({ from: shown.from, to: shown.to, [side]: value }));
    return field(capitalized(side), select(choices, { name: side, value: shown[side], onchange }), { width: "half" });
  };
  const changes = loaded(result, (found) => [h("b", {}, found.summary), found.diff.length > 0 && diff(found.diff)]);
  const choosers = h("div", { class: "fields" }, chooser("from"), chooser("to"));
  return card({ title: "Compare", class: "compare" }, h("div", { class: "body stack" }, choosers, changes));
}
