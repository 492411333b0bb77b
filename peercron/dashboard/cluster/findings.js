// The tab Findings: what `peercron doctor` finds, each with its advice.

import { href } from "../lib/address.js";
import { read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized, counted } from "../lib/text.js";
import { inNotation } from "../lib/time.js";
import { button } from "../parts/buttons.js";
import { card, foot, page } from "../parts/layout.js";
import { empty } from "../parts/states.js";
import { nameLink, stateIcon } from "../parts/status.js";

/** Each severity with its title and its look. */
const SEVERITIES = { critical: ["Critical", "bad"], warning: ["Warnings", "warn"], note: ["Notes", "idle"] };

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
    return rows.length > 0 && card({ title, note: rows.length }, h("ul", { class: "items findings" }, rows));
  });
}

/** @param {Api.FindingView} finding @param {string} look */
function row({ where, what, advice }, look) {
  return h(
    "li",
    { "data-row": true },
    stateIcon(look, ""),
    h("p", {}, subject(where), ": ", inNotation(what)),
    h("code", { class: "below muted" }, advice),
  );
}

/** Draw the subject of a finding, such as "job etl/extract", with a link if it has a page. @param {string} where */
function subject(where) {
  const [kind, name = ""] = where.split(/ (.*)/);
  /** @type {Record<string, string>} */
  const targets = {
    job: href("job", name),
    queue: href("queue", name),
    group: href("cluster", "", { tab: "hosts", group: name }),
  };
  const target = name && !name.includes(" ") && targets[kind];
  return target ? [`${capitalized(kind)} `, nameLink(name, target)] : h("b", {}, capitalized(where));
}
