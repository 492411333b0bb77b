// Takes the cluster's time back after a wrong clock. Needs the scope "admin".

import { write } from "../lib/api.js";
import { counted, short } from "../lib/text.js";
import { moment } from "../lib/time.js";
import { affected, ask, inform } from "../parts/dialog.js";
import { readForDialog } from "./jobs.js";

const when = (/** @type {string} */ at) => moment(at, { day: true, seconds: true });

/** @param {Api.RewoundJob} job @returns {[string, string, string]} */
function effect({ job, due_again, ran_count, ran }) {
  const slots = ran.map(({ first, last }) =>
    first === last ? when(first) : `perhaps all from ${when(first)} to ${when(last)}`,
  );
  const parts = [
    due_again > 0 && `at least ${counted(due_again, "slot")} due again`,
    ran_count > 0 && `ran early: ${slots.join(", ")}${ran_count > ran.length ? ", …" : ""}`,
  ];
  return [ran_count ? "warning" : "queued", short(job), parts.filter(Boolean).join("; ")];
}

export async function rewind() {
  /** @type {Api.RewindView | null} */
  const view = await readForDialog("/v1/cluster/rewind");
  if (!view) return null;
  if (!view.ahead_ms) return inform("Nothing to rewind", "The cluster's time is not ahead of the clocks any more.");
  const unlisted = view.total - view.jobs.length;
  return ask({
    title: "Are the clocks right?",
    text: `The cluster's time would go back from ${when(view.cluster_time)} to ${when(view.clock_time)}. Slots that ran early do not run again.`,
    content: [
      view.total > 0 && affected(view.jobs.map(effect)),
      unlisted > 0 && `and ${counted(unlisted, "more job")}`,
    ],
    verb: "Rewind",
    danger: true,
    command: "rewind",
    submit: () => write("/v1/cluster:rewind", {}).then(() => "The cluster's time is that of the clocks again"),
  });
}
