// The actions on a job that several views offer, and its next slot.

import { button, h, quiet, to } from "./dom.js";
import { part } from "./api.js";
import { away, clock, quoted, short } from "./format.js";

/** Duration of a pause -> its label in the dialog. */
const PAUSES = { "": "until somebody resumes it", "1h": "for 1 hour", "8h": "for 8 hours", "24h": "for 1 day", "168h": "for 7 days" };

/** Draw the next slot, in the job's time zone. */
export function next(job) {
  if (!job.next) return quiet(job.paused ? "paused" : "–");
  const zone = job.schedule ? job.timezone || "UTC" : undefined;
  return h("span", {}, away(job.next), " ", quiet(clock(job.next, zone, true)));
}

/** Draw the buttons to run, pause and resume a job. A run starts only after a dialog, which also asks for its params. */
export function actions(ui, job) {
  const why = job.paused ? [job.pause_note, job.paused_by && `by ${job.paused_by}`, job.paused_until && `until ${job.paused_until}`].filter(Boolean).join(", ") : "";
  const [name, path, of] = [quoted(short(job.key)), `/v1/jobs/${part(job.key)}`, `: ${short(job.key)}`];
  const action = (verb, done) => [`peercron job ${verb} ${name}`, () => ui.act(`${path}:${verb}`, `peercron job ${verb} ${name}`, done)];
  return [
    job.application ? "" : button("Run", `peercron job run ${name}`, () => run(ui, job, path, name), { "aria-label": `Run now${of}` }),
    " ",
    job.paused
      ? button("Resume", ...action("resume", () => `${short(job.key)} is resumed `), { "aria-label": `Resume${of}`, ...(why && { title: why }) })
      : button("Pause", `peercron job pause ${name}`, () => pause(ui, job, path, name), { "aria-label": `Pause${of}` }),
  ];
}

/** Ask how long to pause a job, and why, and pause it. */
function pause(ui, job, path, name) {
  const until = h("select", { "aria-label": "Duration" }, Object.entries(PAUSES).map(([value, text]) => h("option", { value }, text)));
  const why = h("input", { "aria-label": "Note", placeholder: "a note for others" });
  const send = () => {
    const body = Object.fromEntries([["duration", until.value], ["why", why.value.trim()]].filter(([, value]) => value));
    const flags = `${until.value && ` --for ${until.value}`}${body.why ? ` --why ${quoted(body.why)}` : ""}`;
    ui.act(`${path}:pause`, `peercron job pause ${name}${flags}`, () => `${short(job.key)} is paused; its live runs continue `, body);
  };
  ui.ask([h("p", { id: "question" }, `Pause ${short(job.key)}? Its planned runs are skipped, and live runs continue.`), h("p", {}, until), h("p", {}, why)], "Pause", send);
}

/** Ask for the params of a run, and start it. */
function run(ui, job, path, name) {
  const lines = Object.entries(job.params || {}).map(([key, value]) => `${key}=${value}`);
  const input = h("textarea", { rows: 3, "aria-label": "Params", placeholder: "param=value, one on each line" });
  input.value = lines.join("\n");
  const started = (row) => [to("run", row.id, `run ${row.id}`), ` of ${short(job.key)}: ${row.state || "starting"}${row.reason ? `, ${row.reason}` : ""} `];
  const start = () => {
    const given = input.value.split("\n").filter((line) => line.includes("="));
    const params = Object.fromEntries(given.map((line) => [line.slice(0, line.indexOf("=")).trim(), line.slice(line.indexOf("=") + 1)]));
    const flags = given.map((line) => ` --param ${quoted(line)}`).join("");
    ui.act(`${path}:run`, `peercron job run ${name}${flags}`, started, given.length ? { params } : undefined);
  };
  ui.ask([h("p", { id: "question" }, `Run ${short(job.key)} now?`), h("p", {}, input)], "Run", start);
}
