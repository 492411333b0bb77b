// What can be done to the whole cluster: transfer the leadership, and pause or resume all schedules.

import { durationOf, endAndNoteFields, endOf } from "../actions/end_and_note.js";
import { write } from "../lib/api.js";
import { live } from "../lib/live.js";
import { quoted } from "../lib/text.js";
import { ask } from "../parts/dialog.js";
import { field, select } from "../parts/fields.js";
import { time } from "../parts/status.js";

const followers = () =>
  live.status?.members.filter(({ role, state }) => role === "voter" && state === "follower") ?? [];

/** @returns {import("../parts/menu.js").Item[]} */
export const clusterActions = () => [
  followers().length > 0 && { label: "Transfer leadership…", scope: "admin", onclick: () => transferLeadership() },
  live.status?.paused
    ? { label: "Resume all schedules…", scope: "admin", onclick: resumeAll }
    : { label: "Pause all schedules…", scope: "admin", onclick: pauseAll },
];

/** @param {string} [name] the new leader, unless the user chooses it in the dialog */
export function transferLeadership(name) {
  /** @type {[string, string][]} */
  const choices = followers().map((member) => [member.name, member.name]);
  return ask({
    title: name ? `Make ${name} the leader?` : "Transfer the leadership?",
    text: `${live.status?.leader} hands it over. Live runs go on, and changes wait for a moment.`,
    content:
      !name && field("New leader", select([["", "Any member that has the whole log"], ...choices], { name: "to" })),
    verb: "Transfer",
    command: ({ to = name }) => `member transfer${to ? ` ${quoted(to)}` : ""}`,
    async submit({ to = name }) {
      /** @type {Api.Leader} */
      const { leader } = await write("/v1/leader:transfer", { to: to || null }, { tries: 1 });
      return leader ? `${leader} is the leader` : "The leadership is handed over";
    },
  });
}

function pauseAll() {
  return ask({
    title: "Pause all schedules?",
    text: "The planned runs of all jobs are skipped, and are not made up for. Live and queued runs go on.",
    content: endAndNoteFields("When somebody resumes them", false),
    verb: "Pause all",
    danger: true,
    command: (values) => `pause${values.end && ` --for ${durationOf(values)}`}`,
    async submit(values) {
      const end = endOf(values);
      /** @type {Api.Status} */
      const { paused_until } = await write("/v1/cluster:pause", end ? { duration: durationOf(values) } : {});
      return ["All schedules are paused", paused_until && [" until ", time(paused_until)]];
    },
  });
}

function resumeAll() {
  return ask({
    title: "Resume all schedules?",
    text: "Each job runs again from its next slot. Jobs that were paused one by one stay paused.",
    verb: "Resume all",
    command: "resume",
    submit: () => write("/v1/cluster:resume", {}).then(() => "The schedules are resumed"),
  });
}
