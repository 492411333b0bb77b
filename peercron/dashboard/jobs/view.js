// All jobs. The node searches, counts and sorts them, and sends only the rows that are shown.

import { href, param } from "../lib/address.js";
import { query, read, readText } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { somewhere } from "../lib/rights.js";
import { capitalized, counted, numberText, quoted } from "../lib/text.js";
import { SECOND } from "../lib/time.js";
import { button, linkButton, segments } from "../parts/buttons.js";
import { searchField } from "../parts/fields.js";
import { foot, head, keyHints, page } from "../parts/layout.js";
import { menuButton } from "../parts/menu.js";
import { empty } from "../parts/states.js";
import { icon, muted, stateIcon } from "../parts/status.js";
import { act } from "../parts/toasts.js";
import { download } from "../parts/transfer.js";
import { jobRow } from "./row.js";
import { Selection } from "./selection.js";

/** @typedef {Api.JobsByNamespace | Api.JobSummaries} List */

/** An order, its label, and its name in older links. The first two keep the namespaces together. */
const ORDERS = [
  ["attention", "Failing first"],
  ["name", "By name", "Job"],
  ["next", "Next run first", "Next"],
  ["last", "Last run first", "Last"],
  ["took", "Longest first", "Took"],
  ["failures", "Most failures first", "Last runs"],
];
/** A condition, and whether its button is there even if no job is in it. @type {[string, boolean][]} */
const CONDITIONS = [
  ["failing", true],
  ["running", true],
  ["waiting", false],
  ["paused", true],
];
const COLUMNS = ["Select", "State", "Job", "Schedule", "Last runs", "Last", "Took", "Next", "Actions"];
/** A search has short pages, because they are drawn after each key. */
const pageRows = () => (param("q") ? 20 : 100);
/** A namespace with more jobs is listed in pages. */
const OPENED_MAX = 200;
const NAMESPACES_MAX = 1000;
const FILTER_LENGTH_MAX = 200;
/** A narrower window has no room for the long hint in the filter. */
const WIDE = 1200;

/** Return the choices in the address. */
function choices() {
  const [order, orderLabel] = ORDERS.find(([name, , old]) => [name, old].includes(param("sort"))) ?? ORDERS[0];
  const condition = CONDITIONS.find(([name]) => name === param("is"))?.[0];
  const filter = { q: param("q").slice(0, FILTER_LENGTH_MAX), namespace: param("namespace"), condition };
  const isGrouped = ["attention", "name"].includes(order) && !filter.namespace;
  /** Namespace -> number of its rows, if the user has opened or folded it. */
  const opened = Object.fromEntries(
    [...param("open").matchAll(/([^,:]+):(\d{1,4})/g)].map(([, name, rows]) => [name, rows]),
  );
  return {
    filter,
    order,
    orderLabel,
    isGrouped,
    opened,
    offset: Math.max(0, Number.parseInt(param("offset"), 10) || 0),
  };
}

/** @param {Record<string, string | number>} opened */
const openText = (opened) =>
  Object.entries(opened)
    .map((pair) => pair.join(":"))
    .join(",");

/** Change what is listed, and begin again at its top. @param {import("../lib/address.js").Params} changes */
const choose = (changes) => live.setParams({ open: "", offset: "", ...changes });

/** @returns {import("../lib/live.js").View<List>} */
export function jobsView() {
  const selection = new Selection();
  return {
    title: "Jobs",
    spacing: 2 * SECOND,
    changedBy: ({ kind }) => kind === "job" || kind === "run",
    keys: { Escape: () => selection.clear() },
    async load(signal) {
      const { filter, order, isGrouped, opened, offset } = choices();
      const part = isGrouped
        ? { open: openText(opened), limit: param("all") && NAMESPACES_MAX }
        : { offset, limit: pageRows() };
      /** @type {List} */
      const list = await read(
        `/v1/overview/${isGrouped ? "namespaces" : "jobs"}${query({ ...filter, order, slots: 14, ...part })}`,
        signal,
      );
      selection.update("jobs" in list ? list.jobs : list.namespaces.flatMap(({ rows }) => rows));
      return list;
    },
    draw(list) {
      const { filter, order, offset } = choices();
      const content = list.matched ? [jobsTable(list, selection), rest(list)] : nothing(list);
      return [
        header(list),
        toolbar(list),
        page({ class: "flush", key: query({ ...filter, order, offset }) }, content),
        selection.bar(list.matched, `/v1/overview/jobs${query(filter)}`),
        foot(
          `job list${filter.namespace && ` --namespace ${quoted(filter.namespace)}`}`,
          keyHints([
            [["j", "k"], "move"],
            [["x"], "select"],
            [["?"], "all keys"],
          ]),
        ),
      ];
    },
  };
}

/** @param {List} list */
function header({ total, matched }) {
  const { namespace } = choices().filter;
  const save = () =>
    act(async () => {
      const toml = await readText(`/v1/export${query({ format: "toml", namespace })}`);
      download(`${namespace || "jobs"}.toml`, toml);
      const lack = toml.includes("<hidden>") ? ", without the values that need the scope jobs" : "";
      return `Exported ${namespace ? `the jobs of ${namespace}` : "all jobs"}${lack}`;
    });
  const count = namespace || matched === total ? numberText(matched) : `${numberText(matched)} of ${numberText(total)}`;
  return head({
    title: [namespace || "Jobs", " ", h("span", {}, count)],
    crumbs: namespace ? [["Jobs", href("jobs")], [namespace]] : undefined,
    actions: [
      total > 0 && button({ label: "Export", scope: "read", icon: "save", onclick: save }),
      linkButton("New job", href("new", "", { namespace }), { ...somewhere("jobs"), icon: "plus", class: "primary" }),
    ],
  });
}

/** @param {List} list */
function toolbar({ counts }) {
  const { filter, orderLabel } = choices();
  /** @type {[string, import("../lib/dom.js").Child][]} */
  const conditions = CONDITIONS.filter(([name, isAlways]) => isAlways || counts[name] || name === filter.condition).map(
    ([name]) => [name, [stateIcon(name, ""), capitalized(name), " ", muted(numberText(counts[name] ?? 0))]],
  );
  /** @type {import("../parts/menu.js").Item[]} */
  const orders = ORDERS.map(([sort, label]) => ({ label, scope: "read", onclick: () => choose({ sort }) }));
  const placeholder = window.innerWidth < WIDE ? "Filter" : "Filter by name, description, tag: or owner:";
  return h(
    "div",
    { class: "toolbar job-filters", key: "toolbar" },
    searchField("Filter jobs", param("q"), (q) => choose({ q }), { placeholder, maxlength: FILTER_LENGTH_MAX }),
    segments("Condition", [["", "All"], ...conditions], filter.condition ?? "", (is) => choose({ is })),
    menuButton(orderLabel, orders, { icon: "down", class: "order" }),
  );
}

/** @param {List} list */
function nothing({ total }) {
  if (!total) {
    const text = "Create one here, or apply a file with peercron apply.";
    return empty(
      { icon: "jobs", title: "There are no jobs yet", text },
      linkButton("Create a job", href("new"), somewhere("jobs")),
    );
  }
  const { q, namespace, condition } = choices().filter;
  const which = `No ${condition ? `${condition} ` : ""}job${namespace && ` in ${namespace}`}`;
  const onclick = () => choose(q || condition ? { q: "", is: "" } : { namespace: "" });
  return empty(
    { title: q ? `${which} matches “${q}”` : which },
    button({ label: "Clear the filter", scope: "read", onclick }),
  );
}

/** @param {List} list @param {Selection} selection */
function jobsTable(list, selection) {
  const heads = COLUMNS.map((name, index) =>
    h(
      "th",
      { scope: "col", class: index > 4 && index < 8 && "num" },
      index < 2 || index === 8 ? h("span", { class: "unseen" }, name) : name,
    ),
  );
  const rows =
    "jobs" in list
      ? list.jobs.map((job) => jobRow(job, selection, !param("namespace")))
      : list.namespaces.map((each) => [heading(each), each.rows.map((job) => jobRow(job, selection, false))]);
  return h(
    "table",
    { class: "table flush jobs", "aria-label": "Jobs" },
    h("thead", {}, h("tr", {}, heads)),
    h("tbody", {}, rows),
  );
}

/** @param {Api.NamespaceJobs} namespace */
function heading({ name, jobs, failing, overdue, rows }) {
  const { opened } = choices();
  /** @param {number} count */
  const open = (count) => live.setParams({ open: openText({ ...opened, [name]: count }) });
  const isOpen = rows.length > 0;
  // The node lists a limited number of jobs at once. The page of the namespace has the rest.
  const needsPage = jobs > OPENED_MAX || Number(opened[name]) > 0;
  const label = isOpen ? `Show all ${numberText(jobs)}` : "Show";
  const more = needsPage
    ? h(
        "a",
        {
          class: "link small end",
          href: href("jobs", "", { q: param("q"), is: param("is"), sort: param("sort"), namespace: name }),
        },
        label,
      )
    : h(
        "button",
        { class: "link small end", "aria-label": `${label} of ${name}`, onclick: () => open(OPENED_MAX) },
        label,
      );
  const fold = {
    "aria-label": `Namespace ${name}`,
    "aria-expanded": isOpen,
    onclick: () => open(isOpen ? 0 : OPENED_MAX),
  };
  return h(
    "tr",
    { class: "heading", key: `namespace ${name}`, "data-row": !isOpen },
    h(
      "td",
      { class: "tight" },
      h("button", { ...fold, class: "fold", "data-open": true }, icon(isOpen ? "down" : "right")),
    ),
    h(
      "th",
      { colspan: COLUMNS.length - 1, scope: "rowgroup" },
      h(
        "span",
        { class: "row wrap" },
        name,
        muted(counted(jobs, "job")),
        failing > 0 && h("span", { class: "bad tone small" }, `${numberText(failing)} failing`),
        overdue > 0 && h("span", { class: "warn tone small" }, `${numberText(overdue)} overdue`),
        rows.length < jobs && more,
      ),
    ),
  );
}

/** Draw the way to the jobs or namespaces that are not listed. @param {List} list */
function rest(list) {
  /** @param {string} label @param {import("../lib/address.js").Params} changes */
  const step = (label, changes) => button({ label, scope: "read", onclick: () => live.setParams(changes) });
  if ("namespaces" in list) {
    const text = `${counted(list.more_namespaces, "more namespace")}. The filter searches all.`;
    return (
      list.more_namespaces > 0 &&
      h("p", { class: "row pager" }, muted(text), !param("all") && step("Show more", { all: 1 }))
    );
  }
  const { offset } = choices();
  const end = Math.min(list.matched, offset + list.jobs.length);
  if (!offset && end === list.matched) return null;
  return h(
    "p",
    { class: "row pager" },
    offset > 0 && step("Previous", { offset: Math.max(0, Math.min(offset, list.matched) - pageRows()) }),
    end > offset && muted(`${numberText(offset + 1)} to ${numberText(end)} of ${numberText(list.matched)}`),
    end < list.matched && step("Next", { offset: end }),
  );
}
