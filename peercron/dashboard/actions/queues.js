// Replays the dead letters of queues, and moves calls to another job. Needs the scope "data".

import { part, read, write } from "../lib/api.js";
import { counted, names, numberText, short, splitKey } from "../lib/text.js";
import { affected, ask } from "../parts/dialog.js";

/** @param {string} key */
export const queuePath = (key) => `/v1/queues/${part(splitKey(key).namespace)}/${part(splitKey(key).name)}`;

/** @param {string[]} origins */
export function replayDeadLetters(origins) {
  return ask({
    title: "Replay the dead letters?",
    text: "They go back to the end of their queue, and are received again.",
    content: affected(origins.map((origin) => ["waiting", short(origin)])),
    verb: "Replay",
    command: `queue replay ${names(origins[0])}`,
    async submit() {
      let [replayed, left] = [0, 0];
      for (const origin of origins) {
        replayed += (await write(`${queuePath(origin)}:replay`)).replayed;
        left += (await read(queuePath(origin))).dead;
      }
      return `Replayed ${counted(replayed, "dead letter")}${left ? `. ${numberText(left)} remain` : ""}`;
    },
  });
}

/** @param {{queue: string, job: string, note: string}} repair */
export function moveCalls({ queue, job, note }) {
  return ask({
    title: `Move the calls to ${short(job)}?`,
    text: `Do this only ${note}. The job then runs them with their arguments.`,
    content: affected([["waiting", short(queue)]]),
    verb: "Move",
    command: `queue move ${names(queue)} ${names(job)}`,
    async submit() {
      /** @type {Api.Moved} */
      const { moved, left } = await write(`${queuePath(queue)}:move`, { job });
      return `Moved ${counted(moved, "call")}${left ? `. ${numberText(left)} remain` : ""}`;
    },
  });
}
