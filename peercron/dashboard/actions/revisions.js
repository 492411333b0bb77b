// Restores an earlier revision of a job. Needs the scope "jobs".

import { ifMatch, part, write } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { names, short } from "../lib/text.js";
import { ask } from "../parts/dialog.js";
import { diff, notice } from "../parts/layout.js";

/** Show what would change, and restore the revision unless the job has changed since. @param {Api.JobView} job @param {number} number */
export function restoreRevision({ key, owner }, number) {
  const path = `/v1/jobs/${part(key)}:rollback`;
  /** @type {Api.RolledBack} */
  let seen;
  return ask({
    title: `Restore revision ${number} of ${short(key)}?`,
    text: "Live runs keep the definition with which they began.",
    verb: "Restore",
    command: `job rollback ${names(key)} ${number}`,
    async preview() {
      seen = await write(path, { number, dry_run: true }, { tries: 1 });
      if (!seen.changed) return { content: "The job has this definition already.", refused: true };
      const notes = seen.notes.map((note) => notice("warn", note));
      const owned = owner && notice("warn", [h("b", {}, owner), " owns this job. Its next apply undoes this."]);
      return { content: [diff(seen.diff), notes, owned], verb: `Restore as revision ${seen.revision_number}` };
    },
    async submit() {
      /** @type {Api.RolledBack} */
      const done = await write(path, { number }, { headers: ifMatch(seen.revision) }).catch((error) => {
        if (error.status === 412) error.message = "somebody has changed the job meanwhile, so nothing was restored";
        throw error;
      });
      return `Restored revision ${number} of ${short(key)} as revision ${done.revision_number}`;
    },
  });
}
