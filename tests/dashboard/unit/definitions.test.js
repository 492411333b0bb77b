import assert from "node:assert/strict";
import { test } from "node:test";
import { changedKeys, merge, tomlOf, withValueAt } from "../../../peercron/dashboard/editor/definitions.js";

const base = { name: "a", timeout: "10m", retry: { max: 1 }, env: { A: "1", B: "2" }, lock: "l" };

test("a merge keeps the changes of both, also within a table", () => {
  const mine = { name: "a", timeout: "15m", retry: { max: 3 }, env: { A: "1" } };
  const theirs = { ...base, retry: { max: 1, base: "5s" }, env: { A: "9", B: "2" }, pool: "p" };
  const merged = { name: "a", timeout: "15m", retry: { max: 3, base: "5s" }, env: { A: "9" }, pool: "p" };
  assert.deepEqual(merge(base, mine, theirs), { merged, clashes: [] });
});

test("a merge names each change of theirs that it loses", () => {
  const mine = { ...base, timeout: "15m", retry: { max: 3 }, lock: "same", env: undefined };
  const theirs = { ...base, timeout: "20m", retry: { max: 5 }, lock: "same", env: { A: "9" } };
  const { merged, clashes } = merge(base, mine, theirs);
  assert.deepEqual(merged, { name: "a", timeout: "15m", retry: { max: 3 }, lock: "same" });
  assert.deepEqual(clashes, ["timeout", "retry.max", "env"]);
});

test("removing the last key of a table removes the table, and changes no original", () => {
  assert.deepEqual(changedKeys(base, withValueAt(base, "retry.max", undefined)), ["retry"]);
  assert.equal("retry" in withValueAt(base, "retry.max", undefined), false);
  assert.deepEqual(base.retry, { max: 1 });
  assert.deepEqual(changedKeys(base, { ...base, env: { B: "2", A: "1" } }), []);
});

test("TOML keeps line ends and odd keys", () => {
  const text = tomlOf({ shell: 'a\n"b"', env: { "x y": { file: "/f" } }, tags: ["t"] });
  assert.equal(text, '[[jobs]]\nshell = "a\\n\\"b\\""\nenv = {"x y" = {file = "/f"}}\ntags = ["t"]\n');
});
