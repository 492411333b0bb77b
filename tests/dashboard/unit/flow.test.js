import assert from "node:assert/strict";
import { test } from "node:test";
import { levelsOf, packed, withoutSucceeded } from "../../../peercron/dashboard/flow/layout.js";
import { datesOf, unitOf } from "../../../peercron/dashboard/flow/slots.js";

process.env.TZ = "Europe/Berlin";

const step = (job, state, ...after) => ({ job, state, after });
const slots = (...times) => times.map((time) => ({ scheduled_for: `${time}:00+01:00` }));
const labelsOf = (flows) => datesOf(flows).labels.map(({ text, first, count }) => [text, first, count]);

test("a step stays behind the steps that it waits for through hidden ones", () => {
  const steps = [
    step("start", "succeeded"),
    step("load", "failed", "start"),
    step("clean-up", "succeeded", "load"),
    step("report", "skipped", "clean-up", "load", "start"),
  ];
  assert.deepEqual(withoutSucceeded(steps, "load"), [step("load", "failed"), step("report", "skipped", "load")]);
  const levels = levelsOf(withoutSucceeded(steps, "start"));
  assert.deepEqual(
    levels.map((level) => level.map(({ job }) => job)),
    [["start"], ["load"], ["report"]],
  );
});

test("wide, deep and mixed graphs fit into their room, and no two steps overlap", () => {
  const mixed = [1, 6, 24, 40, 12, 1, 1, 1, 3, 30, 30, 8, 1, 1, 16, 16, 8, 1];
  for (const sizes of [[1], [1, 4, 195], Array(200).fill(1), mixed, Array(20).fill(10), [1, 16, 983]]) {
    for (const width of [310, 660, 1300]) {
      const room = { width, height: 230 };
      const { places, pitch, ...size } = packed(sizes, room);
      assert.deepEqual(
        places.map(({ length }) => length),
        sizes,
      );
      assert.ok(size.width <= room.width && size.height <= room.height, `${sizes} in ${width}`);
      const all = places.flat();
      for (const [index, { x, y }] of all.entries()) {
        assert.ok(Math.min(x, y, size.width - x, size.height - y) >= pitch / 2);
        assert.ok(
          all.slice(0, index).every((other) => Math.max(Math.abs(other.x - x), Math.abs(other.y - y)) >= pitch),
        );
      }
    }
  }
});

test("a graph that cannot fit still has a place for each step", () => {
  assert.equal(packed(Array(5000).fill(1), { width: 300, height: 230 }).places.length, 5000);
});

test("the columns keep their dates when a day has two flows", () => {
  const flows = slots("2026-11-29T02:00", "2026-11-30T02:00", "2026-11-30T14:05", "2026-12-01T00:30");
  assert.deepEqual(labelsOf(flows), [
    ["29", 0, 1],
    ["30", 1, 2],
    ["1", 3, 1],
  ]);
  assert.deepEqual([datesOf(flows).title, datesOf(flows).needTimes], ["Nov – Dec", false]);
});

test("hourly flows have their date and their times", () => {
  const flows = slots("2026-12-14T23:00", "2026-12-15T00:00", "2026-12-15T01:00");
  assert.deepEqual(labelsOf(flows), [
    ["14", 0, 1],
    ["15", 1, 2],
  ]);
  assert.deepEqual([datesOf(flows).title, datesOf(flows).needTimes, unitOf(flows)], ["December", true, "flow"]);
});

test("monthly flows have their months, and are no nights", () => {
  const flows = slots("2026-11-01T02:00", "2026-12-01T02:00", "2027-01-01T02:00");
  assert.deepEqual(
    labelsOf(flows).map(([text]) => text),
    ["Nov", "Dec", "Jan"],
  );
  assert.deepEqual([datesOf(flows).title, unitOf(flows)], ["2026 – 2027", "flow"]);
  assert.equal(unitOf(slots("2026-12-01T02:00", "2026-12-02T02:00")), "night");
});
