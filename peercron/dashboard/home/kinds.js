// Draws a problem with the words that the node sends, and finds the page of its subject.

import { href } from "../lib/address.js";
import { capitalized } from "../lib/text.js";
import { nameLink } from "../parts/status.js";

/** Return the state whose icon stands for a problem. @param {Api.Wording} [wording] */
export const stateOf = (wording) => (wording?.gravity === "warning" ? "warning" : "failed");

/** @param {string} kind @param {string} subject */
export function pageOf(kind, subject) {
  if (["dead_letters", "orphaned_calls", "crashing_calls"].includes(kind)) return href("queue", subject);
  if (kind === "token_expires") return href("access");
  if (kind === "repeats") return href("runs", "", { node: subject });
  if (kind === "disconnected") return href("cluster", "", { tab: "hosts", q: subject });
  if (kind === "workers_faulty") return href("cluster", "", { tab: "hosts", group: subject, state: "faulty" });
  if (subject.includes("/")) return href("job", subject);
  return href("cluster", "", kind === "workers_lost" ? { tab: "hosts", state: "lost" } : {});
}

/**
 * Draw a sentence such as "infra/backup failed".
 * @param {string} kind @param {string} subject @param {Api.Wording} [wording]
 */
export function sentence(kind, subject, wording, words = wording?.words) {
  const noun = wording && wording.of !== "job" && `${capitalized(wording.of)} `;
  const rest = words ?? `has a problem: ${kind.replaceAll("_", " ")}`;
  return [noun, nameLink(subject, pageOf(kind, subject)), ` ${rest}`];
}
