// Dialogs that ask before an action. The focus starts on Cancel, so that a stray Enter does nothing.

import { Problem } from "../lib/api.js";
import { draw, h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { field, input } from "./fields.js";
import { muted, stateIcon } from "./status.js";
import { failureText, toast } from "./toasts.js";

/**
 * @typedef {import("../lib/dom.js").Child} Child
 * @typedef {Record<string, string>} Values the values of the fields, by their `name`
 * @typedef {object} Question
 * @property {string} title
 * @property {Child} [text]
 * @property {Child} [content] what is affected, and fields; drawn once
 * @property {string} verb the label of the button that confirms
 * @property {boolean} [danger]
 * @property {string} [typed] the user must type this name
 * @property {string | ((values: Values) => string)} [command] the command line that does the same, without "peercron"
 * @property {(values: Values) => Promise<{content: Child, verb?: string, refused?: boolean}>} [preview] says what would
 *   happen; called at the start and after each input
 * @property {(values: Values, closed: AbortSignal) => Promise<Child>} [submit] does it, and returns the content of the
 *   toast. After an error the dialog stays open with its input.
 */

const LISTED_MAX = 12;
const PREVIEW_MS = 250;

/** The titles of the questions that are open, or whose action is under way. @type {Set<string>} */
const asked = new Set();
let forms = 0;

/** Open a modal dialog. It leaves the page when it is closed. @param {string} label @param {...Child} content */
export function openDialog(label, ...content) {
  const dialog = h("dialog", { class: "dialog", "aria-label": label }, content);
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/** Show a dialog that only informs. @param {string} title @param {...Child} content */
export function inform(title, ...content) {
  const close = h("button", { class: "button", autofocus: true, onclick: () => dialog.close() }, "Close");
  const dialog = openDialog(
    title,
    h("div", { class: "stack", tabindex: 0 }, h("h2", {}, title), content),
    h("footer", {}, close),
  );
}

/** Draw the list of what is affected. @param {[state: string, name: Child, remark?: Child][]} items */
export function affected(items) {
  const rows = items.map(([state, name, remark]) =>
    h("li", {}, stateIcon(state, ""), h("span", { class: "grow" }, h("b", {}, name), remark && [" ", muted(remark)])),
  );
  return h("ul", { class: "reasons affected-list", tabindex: items.length > LISTED_MAX ? 0 : null }, rows);
}

/**
 * Ask a question. Returns the values of its fields if the user has confirmed and `submit` has succeeded, else null.
 * @param {Question} question
 * @returns {Promise<Values | null>}
 */
export async function ask(question) {
  if (asked.has(question.title)) return null; // a double click must not lead to two actions
  asked.add(question.title);
  return new Promise((resolve) => new Asking(question, resolve)).finally(() => asked.delete(question.title));
}

class Asking {
  /** @type {Values | null} */
  #result = null;
  #isBusy = false;
  #isRefused = false;
  /** The action, while it is under way. @type {Promise<void> | null} */
  #sending = null;
  #closed = new AbortController();
  #previews = 0;
  #timer = 0;

  /** @param {Question} question @param {(result: Values | null) => void} resolve */
  constructor(question, resolve) {
    const { title, text, content, verb, danger, typed, preview, command } = question;
    const id = `question-${++forms}`; // one dialog can open over another
    this.question = question;
    this.preview = h("div", { class: "stack", hidden: !preview, "aria-live": "polite" });
    this.error = h("p", { class: "error-line", role: "alert", hidden: true });
    this.command = h("code", { class: "muted command", hidden: !command });
    this.confirm = h("button", { class: `button ${danger ? "danger" : "primary"}`, form: id }, verb);
    this.form = h(
      "form",
      { class: "stack", id, oninput: () => this.#changed(), onsubmit: (event) => this.#submit(event) },
      h("h2", {}, title),
      text && h("p", { class: "muted" }, text),
      content,
      typed && field(`Type ${typed} to confirm`, input({ name: "typed" })),
      this.preview,
      this.error,
      this.command,
    );
    const cancel = h("button", { class: "button", autofocus: true, onclick: () => this.dialog.close() }, "Cancel");
    /** @type {HTMLDialogElement} */
    this.dialog = openDialog(title, this.form, h("footer", {}, cancel, this.confirm));
    this.dialog.addEventListener("close", async () => {
      this.#closed.abort();
      if (this.#sending) toast("A request that is already sent cannot be cancelled. Its result follows.", "warn");
      await this.#sending;
      resolve(this.#result);
    });
    this.#changed(0);
  }

  get #values() {
    return /** @type {Values} */ (Object.fromEntries(new FormData(this.form)));
  }

  #changed(delay = PREVIEW_MS) {
    const { command, preview } = this.question;
    this.command.textContent = `peercron ${typeof command === "function" ? command(this.#values) : command}`;
    if (preview) {
      const number = ++this.#previews;
      this.#isRefused = true; // until the user can see what would happen
      clearTimeout(this.#timer);
      this.#timer = setTimeout(() => this.#loadPreview(preview, number), delay);
    }
    this.#enable();
  }

  /** @param {NonNullable<Question["preview"]>} preview @param {number} number */
  async #loadPreview(preview, number) {
    /** @type {Awaited<ReturnType<typeof preview>>} */
    const found = await preview(this.#values).catch((error) => ({
      content: h("p", { class: "error-line" }, failureText(error)),
      refused: true,
    }));
    if (number !== this.#previews) return;
    draw(this.preview, found.content);
    this.confirm.textContent = found.verb ?? this.question.verb;
    this.#isRefused = Boolean(found.refused);
    this.#enable();
  }

  #enable() {
    const { typed } = this.question;
    this.confirm.disabled = this.#isRefused || Boolean(typed && this.#values.typed.trim() !== typed);
    this.confirm.ariaDisabled = String(this.#isBusy); // `disabled` would take the focus away
  }

  /** @param {SubmitEvent} event */
  #submit(event) {
    event.preventDefault();
    if (this.#isBusy || this.confirm.disabled) return;
    this.#sending = this.#send()
      .catch(reportError)
      .then(() => {
        this.#sending = null;
      });
  }

  async #send() {
    const { submit } = this.question;
    this.#isBusy = this.error.hidden = true;
    this.#enable();
    try {
      const report = await submit?.(this.#values, this.#closed.signal);
      this.#result = this.#values;
      this.dialog.close();
      if (report) toast(report);
    } catch (error) {
      [this.error.textContent, this.error.hidden] = [failureText(error), false];
      if (!this.dialog.open) toast(this.error.textContent, "bad");
      // After an unknown outcome, a second click could do the action twice.
      this.#isBusy = error instanceof Problem && error.isUnknown;
      this.#enable();
    }
    if (submit) live.refresh();
  }
}
