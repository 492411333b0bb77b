// The form for the params of a run. The cluster checks the values, and the dialog shows its refusal.

import { h } from "../lib/dom.js";
import { field, select, textarea } from "../parts/fields.js";

/** @typedef {{description?: string, choices?: string[], pattern?: string, required?: boolean}} Declared */
/** @typedef {Declared & {name: string, preset: string | undefined}} Param `preset` is its default */

/** @param {Api.JobView} job @returns {Param[]} */
function paramsOf(job) {
  const defaults = new Map(Object.entries(job.params ?? {}).map(([name, value]) => [name, String(value)]));
  const declared = job.declared_params ? Object.entries(job.declared_params) : [...defaults.keys()].map(undeclared);
  const ofElement = job.for_each && String(job.for_each.param);
  if (ofElement && !declared.some(([name]) => name === ofElement)) declared.unshift(undeclared(ofElement));
  if (ofElement) defaults.delete(ofElement); // the request must name it
  const element = { description: "The element. A run by hand has one part.", required: true };
  return declared.map(([name, table]) => ({
    ...(name === ofElement && element),
    .../** @type {Declared} */ (table),
    name,
    preset: defaults.get(name),
  }));
}

/** @param {string} name @returns {[string, Declared]} */
const undeclared = (name) => [name, {}];

/** Draw a field for each param. Only a job that declares none takes further ones. @param {Api.JobView} job */
export function paramFields(job) {
  const fields = paramsOf(job).map(paramField);
  const further = textarea({ class: "mono", name: "further", placeholder: "name=value, one on each line" });
  return h(
    "div",
    { class: "fields" },
    fields,
    !job.declared_params && field(fields.length ? "Further params" : "Params", further),
  );
}

/** @param {Param} param */
function paramField({ name, preset, description, choices, pattern, required }) {
  const props = { class: "mono", name: `param ${name}`, required };
  const hint = [description, description && pattern && " · ", pattern && ["Must match ", h("code", {}, pattern)]];
  // An option has the place of its choice as its value, so that an empty choice differs from none.
  /** @type {[string, string][]} */
  const options = (choices ?? []).map((choice, index) => [String(index), choice || "(empty)"]);
  if (preset === undefined) options.unshift(["", required ? "Choose…" : "Not set"]);
  const control = choices
    ? select(options, { ...props, value: preset === undefined ? "" : String(choices.indexOf(preset)) })
    : textarea({ ...props, value: preset ?? "" });
  return field([name, required && h("span", { class: "muted" }, " · required")], control, {
    hint: (description || pattern) && hint,
  });
}

/**
 * Return the params that the user has changed. Only these are sent, because a field changes line ends.
 * @param {Api.JobView} job
 * @param {import("../parts/dialog.js").Values} values
 */
export function givenParams(job, values) {
  /** @param {string} text */
  const plain = (text) => text.replace(/\r\n?/g, "\n");
  const changed = paramsOf(job).flatMap(({ name, preset, choices }) => {
    const typed = plain(values[`param ${name}`] ?? "");
    if (!choices) return typed === plain(preset ?? "") ? [] : [[name, typed]];
    return typed === "" || choices[Number(typed)] === preset ? [] : [[name, choices[Number(typed)]]];
  });
  const further = plain(values.further ?? "")
    .split("\n")
    .filter((line) => line.trim());
  return [...changed, ...further.map(nameAndValue)];
}

/** @param {string} line */
function nameAndValue(line) {
  const [name, ...rest] = line.split("=");
  return [name.trim(), rest.join("=")];
}
