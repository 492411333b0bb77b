import assert from "node:assert/strict";
import { test } from "node:test";
import { LINES_MAX } from "../../../peercron/dashboard/log/line_window.js";
import { textOf } from "../../../peercron/dashboard/log/parser.js";
import { Reader } from "../../../peercron/dashboard/log/reader.js";

const numbered = (count) => Array.from({ length: count }, (_, index) => `line ${index + 1}\n`).join("");

/** Answers as the routes of lines and matches do. `missing` leaves only the last two lines; `isDown` no answer. */
class Node {
  ended = true;
  missing = "";
  isDown = false;

  constructor(text) {
    this.text = text;
  }

  #all() {
    if (this.isDown) throw new Error("no answer");
    const lines = this.text ? this.text.replace(/\n$/, "").split("\n") : [];
    return this.missing ? lines.slice(-2) : lines;
  }

  async lines({ line, before, limit }) {
    const all = this.#all();
    const at = Math.min(line, all.length + 1) || Math.max(1, all.length);
    const first = Math.max(1, at - before);
    const { ended, missing } = this;
    const bytes = missing ? all.join("").length : this.text.length;
    const lines = all.slice(first - 1, at - 1 + limit);
    return {
      numbers: lines.map((_, index) => first + index),
      times: lines.map(() => null),
      gap: null,
      first,
      lines,
      style: "",
      total: all.length,
      bytes,
      ended,
      missing,
      error_line: null,
    };
  }

  async matches(text, line) {
    const all = this.#all();
    const found = all.map((each, index) => ({ line: index + 1, count: each.split(text).length - 1 }));
    const matching = found.filter(({ count }) => count);
    const at = matching.filter((each) => each.line < line).length;
    const sum = (lines) => lines.reduce((total, { count }) => total + count, 0);
    const start = Math.max(0, at - 2);
    const lines = matching.slice(start, at + 2);
    return {
      count: sum(matching),
      before: sum(matching.slice(0, start)),
      lines,
      total: all.length,
      missing: this.missing,
    };
  }
}

async function opened(node, line = 0) {
  const reader = new Reader(node, () => {});
  await reader.goTo(line);
  return reader;
}

const held = (reader) => reader.window.lines.map(({ spans }) => textOf(spans));

test("scrolling passes every line, and only a bounded number is held", async () => {
  const reader = await opened(new Node(numbered(5000)));
  const seen = new Set();
  for (const direction of ["earlier", "later"]) {
    for (let step = 0; step < 30; step++) {
      await reader.extend(direction);
      assert.ok(reader.window.lines.length <= LINES_MAX);
      assert.deepEqual(
        held(reader),
        held(reader).map((_, index) => `line ${reader.window.first + index}`),
      );
      for (const text of held(reader)) seen.add(text);
    }
    assert.equal(reader.window.hasEnd, direction === "later");
  }
  assert.equal(seen.size, 5000);
});

test("a followed output has each line once, whatever fails in between", async () => {
  const whole = numbered(150);
  const node = Object.assign(new Node(""), { ended: false });
  const reader = await opened(node);
  for (let step = 1; step <= 200 || reader.window.hasLater; step++) {
    node.text = whole.slice(0, step * 7);
    node.ended = step >= 200;
    node.isDown = step < 190 && step % 11 < 2;
    node.missing = step < 190 && step % 17 < 3 ? "n2 does not answer" : "";
    await reader.refresh();
    if (reader.window.hasLater) await reader.extend("later");
    assert.equal(reader.window.hasEnd, node.ended);
    if (!reader.window.output.missing) assert.ok(whole.startsWith(held(reader).join("\n")));
  }
  assert.equal(`${held(reader).join("\n")}\n`, whole);
});

test("lines stay while their holder is away, and their end is not the end of the output", async () => {
  const node = Object.assign(new Node(numbered(5)), { ended: false });
  const reader = await opened(node);
  Object.assign(node, { text: numbered(9), ended: true, missing: "n2 does not answer" });
  await reader.refresh();
  assert.deepEqual([held(reader).length, reader.window.hasEnd, reader.window.outage], [5, false, node.missing]);
});

test("the whole output replaces its end when it comes within reach", async () => {
  const node = Object.assign(new Node(numbered(5)), { missing: "n2 does not answer" });
  const reader = await opened(node);
  assert.deepEqual([held(reader), reader.isSettled], [["line 4", "line 5"], false]);
  node.missing = "";
  await reader.refresh();
  assert.deepEqual([held(reader).length, reader.isSettled], [5, true]);
});

test("a jump that has failed is made up for", async () => {
  const node = new Node(numbered(5000));
  const reader = await opened(node);
  node.isDown = true;
  await reader.goTo(38);
  node.isDown = false;
  await reader.refresh();
  assert.deepEqual([reader.problem, held(reader)[37]], [null, "line 38"]);
});

test("next and previous visit every match, and go round", async () => {
  const lines = [1, 2, 3, 4, 5, 6, 7].map((count) => `${"-\n".repeat(499)}${"x".repeat(1 + (count % 2))}\n`);
  const reader = await opened(new Node(lines.join("")));
  await reader.find("x", 1);
  const all = [1, 2, 3, 4, 5, 6, 7].flatMap((n) => (n % 2 ? [0, 1] : [0]).map((nth) => ({ line: 500 * n, nth })));
  for (const step of [1, -1]) {
    for (let moved = 1; moved <= all.length; moved++) {
      await reader.moveToMatch(step);
      const { line, nth } = all.at((step * moved) % all.length);
      assert.deepEqual(reader.search.current, { line, nth });
      assert.ok(reader.window.first <= line && line <= reader.window.last);
    }
  }
});
