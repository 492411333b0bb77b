// What the views of the shared data have in common.

import { href, param } from "../lib/address.js";
import { query } from "../lib/api.js";
import { foot, head, page, tabs } from "../parts/layout.js";

/** @typedef {import("../lib/dom.js").Child} Child */

export const ROWS = 100;
export const EVERY_MS = 5000;

/** Return the query for the page of a list that the address names. */
export const pageQuery = (more = {}) => query({ limit: ROWS, after: param("after"), ...more });

/** Return the key of a lock or a queue. @param {{namespace: string, name: string}} row */
export const keyOf = ({ namespace, name }) => `${namespace}/${name}`;

/**
 * @param {"locks" | "queues" | "state"} current
 * @param {string} command
 * @param {...Child} content
 */
export function sharedData(current, command, ...content) {
  const titles = Object.entries({ locks: "Locks", queues: "Queues", state: "State" });
  return [
    head({ title: "Shared data" }),
    tabs(titles.map(([word, title]) => [title, href(word), word === current])),
    page({ class: "flush below-tabs" }, content),
    foot(command),
  ];
}
