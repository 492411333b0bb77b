// Confirms that the host of a member or a worker is off, so that its attempts move. Needs the scope "admin".

import { part, write } from "../lib/api.js";
import { counted, quoted } from "../lib/text.js";
import { ask } from "../parts/dialog.js";

/** @param {"member" | "worker"} kind @param {{name: string, id?: string | null, disconnected?: number}} host */
export function confirmDown(kind, { name, id, disconnected }) {
  const attempts = disconnected ? counted(disconnected, "disconnected attempt") : "Its disconnected attempts";
  return ask({
    title: `Is the host of ${name} really off?`,
    text: `${attempts} would then move at once. If the host is only cut off, its runs will be alive twice, and their locks will have two holders.`,
    verb: "Confirm down",
    danger: true,
    command: `${kind} confirm-down ${quoted(name)}`,
    submit: () =>
      write(`/v1/${kind}s/${part(id ?? name)}:confirm-down`).then(
        ({ lost }) => `${name} is down: ${counted(lost, "attempt")} lost`,
      ),
  });
}
