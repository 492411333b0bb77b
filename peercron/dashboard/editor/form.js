// The form of a job. It changes only the keys that the user touches; all others stay, and are edited as TOML.

import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { has, ownNamespaces } from "../lib/rights.js";
import { readersZone } from "../lib/time.js";
import { button } from "../parts/buttons.js";
import { field, input, select, textarea, withValue } from "../parts/fields.js";
import { knownNamespaces } from "../parts/navigation.js";
import { icon, muted } from "../parts/status.js";
import { Controls } from "./controls.js";

/**
 * @typedef {import("../lib/dom.js").Child} Child
 * @typedef {{channels: string[], calendars: string[], pools: string[], workers: Map<string, string[]>}} Names
 *   What exists in the cluster. `workers` has the groups of each namespace.
 * @typedef {[key: string, label: string, fresh?: unknown, dependent?: string[]]} Kind
 *   One of several keys that exclude each other, its first value, and the keys that go with it.
 */

const TIMED = ["timezone", "misfire", "calendar", "jitter"];
const REPEATING = [...TIMED, "not_before", "not_after"];
/** @type {Kind[]} */
const STARTS = [
  ["schedule", "On a schedule", "0 6 * * *", [...REPEATING, "dst"]],
  ["every", "At an interval", "5m", [...REPEATING, "anchor"]],
  ["at", "Once", "", TIMED],
  ["after", "After other jobs", [], ["require", "for_each"]],
  ["on", "On an event", { event: "" }],
  ["when", "On a condition", ""],
  ["webhook", "By a webhook", true, ["webhook_secret"]],
  ["queue", "For a queue's items", "", ["keep_result"]],
];
/** @type {Kind[]} */
const TASKS = [
  ["shell", "Shell command", ""],
  ["script", "Script", "#!/bin/bash\n", ["script_name"]],
  ["command", "Program", []],
  ["http", "HTTP call", { url: "" }],
  ["class", "Python class", ""],
  ["container", "Container", { image: "" }],
  ["tcp", "TCP connection", { host: "" }],
];
/** @type {[string, string][]} */
const SOURCES = [
  ["text", "A text"],
  ["secret", "A stored secret"],
  ["file", "A file"],
  ["env", "The node's variable"],
  ["credential", "A credential"],
  ["", "Nowhere: remove it"],
];
/** @type {[string, string][]} */
const OVERLAPS = [
  ["", "Skip only slots"],
  ["forbid", "Skip any run"],
  ["queue_one", "Let one run wait"],
  ["queue_all", "Let all runs wait"],
  ["replace", "Replace the run"],
  ["allow", "Run beside it"],
];
/** @type {[string, string][]} */
const WITHOUT_CHANNELS = [
  ["", "Alert team or cluster"],
  ["quiet", "Alert nobody"],
];
const ZONES = [...new Set(["UTC", readersZone(), ...Intl.supportedValuesOf("timeZone")])];

/** Return whether the form stays whole without the key at this path. @param {string} path */
export const isOptional = (path) =>
  !["name", "env", "params", ...[...STARTS, ...TASKS].map(([key]) => key)].includes(path.split(".")[0]);

/** @param {import("./draft.js").Draft} draft @param {Names} names */
export function form(draft, names) {
  const controls = new Controls(draft);
  const more = h(
    "details",
    { class: "section more" },
    h(
      "summary",
      { class: "row" },
      icon("right"),
      h("b", {}, "More keys"),
      muted("variables, params, calendars, pools, missed slots, kind of task"),
    ),
    h("div", { class: "fields" }, moreKeys(controls, names)),
  );
  return h(
    "form",
    { class: "pane", key: "form", "aria-label": "Definition", onsubmit: (event) => event.preventDefault() },
    group(
      "Job",
      controls.text("Namespace", "namespace", {
        placeholder: "default",
        suggestions: has("jobs") ? knownNamespaces() : ownNamespaces("jobs"),
      }),
      controls.text("Name", "name", { required: true }),
      controls.words("Tags", "tags"),
      controls.text("Description", "description", { width: "full", lines: true }),
    ),
    group("When", kindChoice(controls, "Starts", STARTS, "By hand"), trigger(controls)),
    group(
      "What",
      task(controls),
      runsOn(controls, names),
      draft.rows.env.map((_, index) => variable(draft, index)),
    ),
    group("If it fails", failures(controls)),
    group(
      "Notify",
      controls.words("Channels", "notify.to", { suggestions: names.channels }),
      withoutChannels(controls),
      controls.text("After failures in a row", "notify.after", { number: true, placeholder: "1" }),
      controls.choice("Remind", "notify.remind", [
        ["", "Never"],
        ["1h", "Every hour"],
        ["4h", "Every 4 hours"],
        ["1d", "Every day"],
      ]),
    ),
    more,
  );
}

/** @param {string} title @param {...Child} fields */
const group = (title, ...fields) =>
  h("section", { class: "section group" }, h("h2", {}, title), h("div", { class: "fields" }, fields));

/** @param {Controls} controls @param {Kind[]} kinds */
const kindOf = (controls, kinds) => kinds.find(([key]) => controls.value(key) !== undefined);

/** @param {Controls} controls @param {string} label @param {Kind[]} kinds @param {string} [none] the label for no key */
function kindChoice(controls, label, kinds, none) {
  const [current = "", , , dependent = []] = kindOf(controls, kinds) ?? [];
  const { draft } = controls;
  const oninput = withValue((chosen) => {
    const removed = Object.fromEntries([current, ...dependent].filter(Boolean).map((key) => [key, undefined]));
    // Keys that go with both kinds stay. A kind that the job had comes back with its values.
    const [, , fresh, following = []] = kinds.find(([key]) => key === chosen) ?? [];
    const kept = Object.fromEntries(
      following.map((key) => [key, controls.value(key) ?? (key in removed ? undefined : draft.initial[key])]),
    );
    draft.set({ ...removed, ...kept, ...(chosen && { [chosen]: draft.initial[chosen] ?? fresh }) });
  });
  /** @type {[string, string][]} */
  const choices = kinds.map(([key, text]) => [key, text]);
  return field(
    label,
    select(none ? [...choices, ["", none]] : choices, { name: label.toLowerCase(), value: current, oninput }),
    { width: "" },
  );
}

/** @param {Controls} controls */
function trigger(controls) {
  const options = { mono: true, required: true };
  const watched = ["event", "queue", "file", "tcp"].find((key) => controls.value(`on.${key}`) !== undefined);
  const zone = controls.choice(
    "Time zone",
    "timezone",
    ZONES.map((name) => [name, name]),
  );
  switch (kindOf(controls, STARTS)?.[0]) {
    case "schedule":
      return [controls.text("Schedule", "schedule", options), zone];
    case "every":
      return [controls.text("Interval", "every", options), zone];
    case "at":
      return [
        controls.text("Time", "at", { ...options, width: "long", placeholder: "2027-01-31T06:00:00+01:00" }),
        zone,
      ];
    case "after":
      return [
        controls.words("Jobs", "after", { width: "long", required: true }),
        controls.text("Parts from the list", "for_each.result", { placeholder: "None" }),
        controls.value("for_each") && [
          controls.text("In the result of", "for_each.step", { suggestions: controls.value("after") }),
          controls.text("As the param", "for_each.param"),
        ],
      ];
    case "on":
      return watched && controls.text(`Name of the ${watched}`, `on.${watched}`, { ...options, width: "long" });
    case "when":
      return controls.text("Condition", "when", { ...options, width: "long", placeholder: 'state("stock") < 10' });
    case "queue":
      return controls.text("Queue", "queue", options);
    default:
      return null;
  }
}

/** @param {Controls} controls */
function task(controls) {
  const options = { width: "long", mono: true, required: true };
  switch (kindOf(controls, TASKS)?.[0]) {
    case "shell":
      return controls.text("Shell command", "shell", { ...options, lines: true });
    case "script":
      return controls.text("Script", "script", { ...options, width: "full", lines: true });
    case "command": {
      const oninput = withValue((text) => controls.draft.set({ command: text.split("\n") }));
      const own = { class: "mono", value: controls.value("command").join("\n"), oninput };
      return controls.labelled(
        "Program and arguments, one on each line",
        "command",
        (props) => textarea({ ...props, ...own }),
        "long",
      );
    }
    case "http":
      return typeof controls.value("http.url") === "string" && controls.text("URL", "http.url", options);
    case "class":
      return controls.text("Python class or function", "class", options);
    case "container":
      return controls.text("Image", "container.image", options);
    case "tcp":
      return [
        controls.text("Host", "tcp.host", { required: true }),
        controls.text("Port", "tcp.port", { number: true }),
      ];
    default:
      return null;
  }
}

/** A team can choose only the workers of its namespace. @param {Controls} controls @param {Names} names */
function runsOn(controls, names) {
  const [mode, workers] = [controls.value("mode") ?? "single", controls.value("workers") ?? []];
  const own = names.workers.get(controls.value("namespace") ?? "default") ?? [];
  const others = has("jobs") ? ["", ...(live.status?.workers?.groups ?? []).map(({ name }) => name)] : [];
  // The empty name stands for the members.
  const groups = new Set([...others, ...own, workers.join()]);
  if (controls.value("for_each")) return partsRunOn(controls, [...groups]);
  /** @type {[string, string][]} */
  const choices = [...groups].flatMap((name) => [
    [`single ${name}`, name ? `One worker of ${name}` : "Any one member"],
    [`parallel ${name}`, name ? `Every worker of ${name}` : "Every member"],
  ]);
  const value = `${mode} ${workers.join()}`;
  if (!choices.some(([known]) => known === value)) choices.push([value, `In mode ${mode}`]);
  const oninput = withValue((chosen) => {
    const [mode, groups] = chosen.split(" ");
    controls.draft.set({
      mode: mode === "single" && !controls.draft.initial.mode ? undefined : mode,
      workers: groups ? groups.split(",") : undefined,
    });
  });
  return controls.labelled("Runs on", "workers", (props) => select(choices, { ...props, value, oninput }));
}

/** `for_each` sets the mode, so only the hosts can be chosen. @param {Controls} controls @param {string[]} groups */
function partsRunOn(controls, groups) {
  /** @type {[string, string][]} */
  const choices = groups.map((name) => [name, name ? `Any worker of ${name}` : "Any member"]);
  const value = (controls.value("workers") ?? []).join();
  const oninput = withValue((chosen) => controls.draft.set({ workers: chosen ? chosen.split(",") : undefined }));
  return controls.labelled("Each part runs on", "workers", (props) => select(choices, { ...props, value, oninput }));
}

/**
 * Return a function that replaces or removes one row of `env` or `params`.
 * @param {import("./draft.js").Draft} draft
 * @param {"env" | "params"} key
 * @param {number} index
 * @returns {(...row: [string, unknown][]) => void}
 */
const rowSetter =
  (draft, key, index) =>
  (...row) =>
    draft.setRows(key, draft.rows[key].toSpliced(index, 1, ...row));

/** @param {import("./draft.js").Draft} draft @param {number} index */
function variable(draft, index) {
  const [name, value] = draft.rows.env[index];
  const set = rowSetter(draft, "env", index);
  const source = typeof value === "string" ? "text" : (SOURCES.find(([key]) => key in value)?.[0] ?? "file");
  const text = source === "text" ? value : value[source];
  const changeSource = withValue((chosen) =>
    chosen ? set([name, chosen === "text" ? text : { [chosen]: text }]) : set(),
  );
  const changeText = withValue((typed) => set([name, source === "text" ? typed : { ...value, [source]: typed }]));
  const label = { text: "Value", file: "Path", secret: "Name of the secret" }[source] ?? "Name there";
  return h(
    "div",
    { class: "fields field full" },
    field(
      "Variable",
      input({ class: "mono", name: "variable", value: name, oninput: withValue((typed) => set([typed, value])) }),
      { width: "", error: draft.errorAt(`env.${name}`) },
    ),
    field("Takes its value from", select(SOURCES, { name: "source", value: source, oninput: changeSource }), {
      width: "",
    }),
    field(label, textarea({ class: "mono", name: "value", value: text, oninput: changeText }), { width: "" }),
  );
}

/** @param {import("./draft.js").Draft} draft @param {number} index */
function param(draft, index) {
  const [name, value] = draft.rows.params[index];
  const set = rowSetter(draft, "params", index);
  const isDeclared = typeof value === "object";
  const present = isDeclared ? (value.default ?? "") : value;
  const text = typeof present === "string" ? present : JSON.stringify(present);
  /** A declared param keeps its other keys, and has no default while the field is empty. @param {string} typed */
  function changeDefault(typed) {
    const others = Object.fromEntries(Object.entries(isDeclared ? value : {}).filter(([key]) => key !== "default"));
    set([name, !isDeclared ? typed : typed ? { default: typed, ...others } : others]);
  }
  return h(
    "div",
    { class: "fields field full" },
    field(
      "Param",
      input({
        class: "mono",
        name: "param",
        value: name,
        placeholder: "Empty: it is removed",
        oninput: withValue((typed) => set([typed, value])),
      }),
      { width: "", error: draft.errorAt(`params.${name}`) },
    ),
    field("Default", textarea({ class: "mono", name: "default", value: text, oninput: withValue(changeDefault) }), {
      width: "long",
      hint: isDeclared && "TOML has its declaration.",
    }),
  );
}

/** @param {Controls} controls */
function failures(controls) {
  return [
    controls.text("Retries", "retry.max", { number: true, placeholder: "None" }),
    controls.text("First pause", "retry.base", { placeholder: "10s" }),
    controls.choice("Pauses grow", "retry.backoff", [
      ["exponential", "Exponentially"],
      ["linear", "Linearly"],
      ["fixed", "Not at all"],
    ]),
    controls.text("Timeout", "timeout", { placeholder: "None" }),
    controls.choice("If it still runs", "overlap", OVERLAPS),
    controls.text("Lock", "lock", { placeholder: "None" }),
    (controls.value("lock") || controls.value("lock_per")) &&
      controls.text("Lock per param", "lock_per", {
        placeholder: "None",
        suggestions: controls.draft.rows.params.map(([name]) => name),
      }),
  ];
}

/** An empty `notify.to` is quiet, unlike a missing one. @param {Controls} controls */
function withoutChannels(controls) {
  const to = controls.value("notify.to");
  if (to?.length) return null;
  const oninput = withValue((chosen) => controls.draft.set({ "notify.to": chosen ? [] : undefined }));
  const control = select(WITHOUT_CHANNELS, { name: "quiet", value: to ? "quiet" : "", oninput });
  return field("Without channels", control, { width: "", key: "quiet" });
}

/** @param {Controls} controls @param {Names} names */
function moreKeys(controls, { calendars, pools }) {
  const { draft } = controls;
  /** @param {string} label @param {"env" | "params"} key */
  const adding = (label, key) =>
    button({ label, scope: "read", icon: "plus", onclick: () => draft.setRows(key, [...draft.rows[key], ["", ""]]) });
  return [
    controls.words("Only on the days of", "calendar.include", { suggestions: calendars }),
    controls.words("Not on the days of", "calendar.exclude", { suggestions: calendars }),
    controls.text("Pool", "pool", { placeholder: "None", suggestions: pools }),
    Boolean(controls.value("pool") || controls.value("priority")) &&
      controls.text("Priority", "priority", { number: true, placeholder: "0" }),
    controls.choice("Of missed slots", "misfire.policy", [
      ["latest", "Run the latest"],
      ["earliest", "Run the earliest"],
      ["all", "Run all"],
      ["skip", "Run none"],
    ]),
    controls.text("If missed by at most", "misfire.window", { placeholder: "1h" }),
    kindChoice(controls, "Task", TASKS),
    draft.rows.params.map((_, index) => param(draft, index)),
    h(
      "div",
      { class: "row wrap all", key: "adding" },
      adding("Variable", "env"),
      adding("Param", "params"),
      muted("TOML has all other keys."),
    ),
  ];
}
