// The tab Findings: what `peercron doctor` finds, each with its error line, its advice and its repair.

import { pageOfRepair, repairButton } from "../actions/repairs.js";
import { read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized, counted } from "../lib/text.js";
import { inNotation } from "../lib/time.js";
import { button, linkButton } from "../parts/buttons.js";
import { card, foot, page } from "../parts/layout.js";
import { empty } from "../parts/states.js";
import { nameLink, stateIcon, withCode } from "../parts/status.js";
import { pageOfObject } from "./events.js";

/** Each severity with its title and its look. */
const SEVERITIES = { critical: ["Critical", "bad"], warning: ["Warnings", "warn"], note: ["Notes", "idle"] };
/** Code in a sentence of the node: it stands in backticks, or is a command up to the end of its clause or comment. */
const CODE = /(`[^`]+`|(?<=^| )peercron [a-z].*?(?: # .*|(?=$|;|, | (?:shows|sends|creates|on each) )))/;

/** @type {import("./view.js").Tab<Api.Diagnosis>} */
export const findingsTab = {
  title: "Findings",
  command: () => "doctor",
  every: 30000, // a diagnosis takes much work in a large cluster
  load: (signal) => read("/v1/doctor", signal),
  draw: ({ node, findings }) => [
    page({ key: "findings" }, findings.length ? bySeverity(findings) : nothingFound(node)),
    foot("doctor", `${counted(findings.length, "finding")} of ${node}. The command also asks the other members.`),
  ],
};

/** @param {string} node */
function nothingFound(node) {
  const again = button({ label: "Check again", scope: "read", icon: "retry", onclick: () => live.refresh() });
  return empty(
    { icon: "ok", title: "Nothing found", text: `${node} has checked the cluster, the jobs and itself.` },
    again,
  );
}

/** @param {Api.FindingView[]} findings */
function bySeverity(findings) {
  return Object.entries(SEVERITIES).map(([severity, [title, look]]) => {
    const rows = findings.filter((finding) => finding.severity === severity).map((finding) => row(finding, look));
    return rows.length > 0 && card({ title, note: rows.length }, h("div", { class: "findings" }, rows));
  });
}

/** @param {Api.FindingView} finding @param {string} look */
function row({ where, what, advice, last_line, repair }, look) {
  const { kind, name, target } = subjectOf(where);
  const subject = target ? [`${capitalized(kind)} `, nameLink(name, target)] : h("b", {}, capitalized(where));
  const details = repair && pageOfRepair(repair);
  const label = repair?.run ? "Open run" : repair?.flow ? "Open flow" : "Open";
  const props = { "aria-label": `${label}: ${where}`, "data-open": true };
  const isElsewhere = details && details !== target && !details.includes("tab=findings");
  return h(
    "article",
    { class: "problem", "data-row": true },
    stateIcon(look === "idle" ? "ready" : look, ""),
    h(
      "div",
      {},
      h("h3", {}, subject, ": ", withCode(inNotation(what))),
      advice &&
        h("p", { class: "small muted" }, withCode(advice.startsWith("peercron") ? advice : capitalized(advice), CODE)),
    ),
    h(
      "div",
      { class: "actions" },
      isElsewhere && linkButton(label, details, { props }),
      repairButton(repair, { of: name }),
    ),
    last_line && h("code", { class: "error-line" }, last_line),
  );
}

/** Return the parts of a subject such as "job etl/extract", and its page if it has one. @param {string} where */
function subjectOf(where) {
  const [kind, name = ""] = where.split(/ (.*)/);
  return { kind, name, target: name && !name.includes(" ") ? pageOfObject(kind, name) : "" };
}
