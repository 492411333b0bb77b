import assert from "node:assert/strict";
import { test } from "node:test";
import { sizeText } from "../../../peercron/dashboard/lib/text.js";
import { durationTicks, numberTicks, timeTicks } from "../../../peercron/dashboard/lib/ticks.js";
import {
  DAY,
  duration,
  exactMoment,
  fieldValue,
  HOUR,
  inNotation,
  MINUTE,
  moment,
  relative,
  roughDuration,
} from "../../../peercron/dashboard/lib/time.js";

process.env.TZ = "Europe/Berlin";
const from = Date.parse("2026-12-15T07:42:00+01:00"); // a Tuesday

test("an instant has a weekday within six days, and a date beyond", () => {
  const expected = {
    "2026-12-15T00:00:00+01:00": "00:00",
    "2026-12-15T23:59:59+01:00": "23:59",
    "2026-12-14T23:00:00Z": "00:00",
    "2026-12-14T23:59:00+01:00": "Mon 23:59",
    "2026-12-16T06:00:00+01:00": "Wed 06:00",
    "2026-12-09T00:00:00+01:00": "Wed 00:00",
    "2026-12-08T23:59:00+01:00": "8 Dec 23:59",
    "2026-12-22T00:00:00+01:00": "22 Dec 00:00",
    "2027-01-04T09:00:00+01:00": "4 Jan 09:00",
    "2025-12-02T14:20:00+01:00": "2 Dec 2025 14:20",
  };
  for (const [instant, text] of Object.entries(expected)) assert.equal(moment(instant, { from }), text, instant);
});

test("today and yesterday are calendar days, also when the clocks change", () => {
  assert.equal(moment("2026-12-15T02:00:00+01:00", { from, day: true }), "today 02:00");
  const afterLongDay = Date.parse("2026-10-26T23:30:00+01:00");
  assert.equal(moment("2026-10-25T00:10:00+02:00", { from: afterLongDay, day: true }), "yesterday 00:10");
  const afterShortDay = Date.parse("2026-03-30T00:10:00+02:00");
  assert.equal(moment("2026-03-28T23:50:00+01:00", { from: afterShortDay, day: true }), "Sat 23:50");
});

test("the tooltip has seconds and UTC, and a field has the reader's time", () => {
  assert.equal(exactMoment("2026-12-14T23:30:15.500Z"), "Tue 15 Dec 2026 00:30:15 (2026-12-14 23:30:15 UTC)");
  assert.equal(fieldValue("2026-12-14T23:30:15Z"), "2026-12-15T00:30");
});

test("a duration has at most two units, and rounding carries over", () => {
  const expected = [
    [-5, "0 s"],
    [85, "85 ms"],
    [900, "0.9 s"],
    [1200, "1.2 s"],
    [2000, "2 s"],
    [9960, "10 s"],
    [48400, "48 s"],
    [59600, "1 min"],
    [74000, "1 min 14 s"],
    [12 * MINUTE, "12 min"],
    [HOUR - 400, "1 h"],
    [72 * MINUTE + 20000, "1 h 12 min"],
    [DAY - 20000, "1 d"],
    [2 * DAY + 4 * HOUR, "2 d 4 h"],
    [41 * DAY + MINUTE, "41 d"],
  ];
  for (const [ms, text] of expected) assert.equal(duration(ms), text, `${ms}`);
  assert.equal(roughDuration(412000), "7 min");
  assert.deepEqual(
    [from + 18 * MINUTE, from - 41000, from + 300].map((at) => relative(at, from)),
    ["in 18 min", "41 s ago", "now"],
  );
});

test("sizes have no more than three digits", () => {
  assert.deepEqual([0, 999, 1000, 96400, 999999, 1250000].map(sizeText), [
    "0 B",
    "999 B",
    "1 KB",
    "96 KB",
    "1 MB",
    "1.3 MB",
  ]);
});

test("ticks are round and reach the largest value", () => {
  assert.deepEqual(numberTicks(131), [0, 75, 150]);
  assert.deepEqual(numberTicks(0), [0, 1]);
  assert.deepEqual(durationTicks(162000), [0, MINUTE, 2 * MINUTE, 3 * MINUTE]);
  const labels = (start, end, steps) =>
    timeTicks(start, end, steps)
      .map(({ label }) => label)
      .join(" ");
  assert.equal(labels(from - DAY, from, 8), "09:00 12:00 15:00 18:00 21:00 00:00 03:00 06:00");
  assert.equal(labels(from - 7 * DAY, from, 4), "10 Dec 12 Dec 14 Dec");
  const shortNight = Date.parse("2026-03-29T00:00:00+01:00");
  assert.equal(labels(shortNight, shortNight + 12 * HOUR, 4), "00:00 03:00 06:00 09:00 12:00");
});

test("a sentence of the node gets the same notation, but what it quotes does not", () => {
  const expected = {
    "starts 9m45s827ms after its slot (jitter)": "starts 9 min 46 s after its slot (jitter)",
    "first noticed 5h 35m ago": "first noticed 5 h 35 min ago",
    "paused until 2026-12-16T05:00:00.000Z": "paused until Wed 06:00",
    "waits since 2026-12-15 05:00:00 UTC, for 2h": "waits since 06:00, for 2 h",
    "timed out after 15m: no row for 5m at 2026-12-15T05:00:00Z":
      "timed out after 15 min: no row for 5m at 2026-12-15T05:00:00Z",
    "waits for every-5m and 5min": "waits for every-5m and 5min",
  };
  for (const [sentence, text] of Object.entries(expected)) assert.equal(inNotation(sentence, from), text);
});
