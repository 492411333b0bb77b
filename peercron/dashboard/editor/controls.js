// Fields that show and change one key of a draft.

import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { field, input, select, textarea, withValue } from "../parts/fields.js";
import { isEqual, valueAt } from "./definitions.js";

/**
 * @typedef {import("../lib/dom.js").Child} Child
 * @typedef {object} Options
 * @property {string} [width]
 * @property {string} [placeholder]
 * @property {boolean} [mono]
 * @property {boolean} [lines] the value may have several lines
 * @property {boolean} [number]
 * @property {boolean} [required] an empty field keeps its key, so that the node says what is missing
 * @property {string[]} [suggestions]
 */

export class Controls {
  /** @param {import("./draft.js").Draft} draft */
  constructor(draft) {
    this.draft = draft;
  }

  /** @param {string} path */
  value(path) {
    return valueAt(this.draft.definition, path);
  }

  /**
   * Draw the label of a key, its box, and its error.
   * @param {string} label
   * @param {string} path
   * @param {(props: import("../lib/dom.js").Props) => Child} control
   */
  labelled(label, path, control, width = "") {
    const error = this.draft.errorAt(path);
    const changed = Boolean(this.draft.base) && !isEqual(valueAt(this.draft.initial, path), this.value(path));
    return field(label, control({ name: path, "aria-invalid": error ? true : null }), {
      width,
      changed,
      error,
      key: path,
    });
  }

  /** @param {string} label @param {string} path @param {Options} [options] */
  text(label, path, { width, placeholder, mono, lines, number, required, suggestions } = {}) {
    const oninput = withValue((text) => {
      const value = number && /^(0|-?[1-9]\d*)$/.test(text) ? Number(text) : text;
      this.draft.set({ [path]: text || required ? value : undefined });
    });
    const own = {
      value: this.value(path) ?? "",
      class: mono && "mono",
      placeholder,
      oninput,
      list: suggestions && `${path}-list`,
    };
    return this.labelled(
      label,
      path,
      (props) => [(lines ? textarea : input)({ ...props, ...own }), suggested(path, suggestions)],
      width,
    );
  }

  /**
   * @param {string} label
   * @param {string} path
   * @param {[value: string, label: string][]} choices the first is the default
   */
  choice(label, path, choices) {
    const [[usual]] = choices;
    const value = this.value(path) ?? usual;
    const all = choices.some(([known]) => known === value)
      ? choices
      : [...choices, /** @type {[string, string]} */ ([value, value])];
    const initial = valueAt(this.draft.initial, path);
    const oninput = withValue((chosen) =>
      this.draft.set({ [path]: chosen === usual && chosen !== initial ? undefined : chosen }),
    );
    return this.labelled(label, path, (props) => select(all, { ...props, value, oninput }));
  }

  /**
   * Draw a list of words. Enter, a comma or leaving the field adds one; Backspace or a click removes one.
   * @param {string} label
   * @param {string} path
   * @param {Options} [options]
   */
  words(label, path, { width, suggestions, required } = {}) {
    /** @type {string[]} */
    const words = this.value(path) ?? [];
    /** @param {string[]} list */
    const set = (list) => this.draft.set({ [path]: list.length || required ? [...new Set(list)] : undefined });
    /** @param {{target: {value: string}}} event */
    const oninput = ({ target }) => {
      this.draft.hasNewWord = Boolean(target.value.trim());
      live.redraw();
    };
    /** @param {{target: HTMLInputElement}} event */
    function add({ target }) {
      const typed = target.value
        .split(",")
        .map((word) => word.trim())
        .filter(Boolean);
      target.value = "";
      if (typed.length) set([...words, ...typed]);
      oninput({ target });
    }
    /** @param {KeyboardEvent & {target: HTMLInputElement}} event */
    function onkeydown(event) {
      if (event.key === "Backspace" && !event.target.value && words.length) set(words.slice(0, -1));
      if (event.key !== "Enter" && event.key !== ",") return;
      event.preventDefault();
      add(event);
    }
    const tags = words.map((word) =>
      h(
        "span",
        {
          class: "tag",
          key: `tag ${word}`,
          title: "Remove",
          onclick: () => set(words.filter((other) => other !== word)),
        },
        word,
      ),
    );
    const own = {
      key: "add",
      class: "add",
      placeholder: "Add",
      onkeydown,
      oninput,
      onchange: add,
      list: suggestions && `${path}-list`,
    };
    return this.labelled(
      label,
      path,
      (props) => [tags, input({ ...props, ...own }), suggested(path, suggestions)],
      width,
    );
  }
}

/** @param {string} path @param {string[] | undefined} values */
const suggested = (path, values) =>
  values &&
  h(
    "datalist",
    { id: `${path}-list` },
    values.map((value) => h("option", { value })),
  );
