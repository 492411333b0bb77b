// The address of a step. It keeps how the user has chosen to see flows.

import { href, param } from "../lib/address.js";

/** @param {string} id of the flow @param {string} [step] its job */
export const stepHref = (id, step) => href("flow", id, { step, fit: param("fit"), hide: param("hide") });
