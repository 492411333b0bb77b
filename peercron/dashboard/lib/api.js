// Sends requests to the node: access token, timeouts, errors, and writes that survive a change of the leader.

import { token } from "./access_token.js";
import { inNotation, recordDate } from "./time.js";

const TIMEOUT_MS = 8000;
/** Statuses after which a write is sent again. 0: no response, 502: none through a proxy, 503: no leader, 504: unknown. */
const PASSING = [0, 502, 503, 504];
/** Statuses of refusals that the cluster stores with the Idempotency-Key, so they also hold for the earlier tries. */
const REFUSED = [409, 412, 422];
const TRIES = 10;
const PAUSE_MS = 1500;
const RESPONSES_KEPT = 30;
/** Time for the body of a response. Without a limit, one that stalls would end all updates. */
const BODY_MS = 30000;
/** Keys of a response that hold data of users. */
const USERS_DATA = ["params", "declared_params", "env", "result", "http", "payload", "value"];

/** The index of the state that the last response was made from. */
let lastIndex = 0;
/** The feature level of that state. */
let lastLevel = 0;

/** An error response. Status 0: the node did not respond. */
export class Problem extends Error {
  /**
   * @param {number} status
   * @param {string} code
   * @param {string} detail
   * @param {Api.ProblemItem[]} [errors] what is wrong with which key of the request
   */
  constructor(status, code, detail, errors = []) {
    super(detail);
    this.status = status;
    this.code = code;
    this.errors = errors;
    /** True: a write may or may not have been done. */
    this.isUnknown = false;
  }
}

/** The code of a Problem that comes from a proxy which asks for a sign-in. The request has not reached the node. */
export const PROXY_SIGN_IN = "proxy_sign_in";
/** The code of a Problem whose cause may be a certificate that the user has not accepted yet. */
export const NO_CONNECTION = "no_connection";

/** Encode the name of a job or a run for a path. Its slash becomes %2F. */
export const part = encodeURIComponent;

/**
 * Return "?a=1&b=2", without the values that are empty.
 * @param {Record<string, string | number | boolean | null | undefined>} values
 */
export function query(values) {
  const given = Object.entries(values).filter(([, value]) => value || value === 0);
  return given.length ? `?${given.map(([name, value]) => `${name}=${part(String(value))}`).join("&")}` : "";
}

/**
 * Send a request and return the response. Throws Problem for an error response, or if none begins in time.
 * @param {string} path
 * @param {{method?: string, headers?: Record<string, string>, body?: string, signal?: AbortSignal}} [options]
 */
export async function send(path, options = {}, timeout = TIMEOUT_MS) {
  const late = new AbortController();
  const timer = setTimeout(() => late.abort(), timeout);
  const signal = options.signal ? AbortSignal.any([options.signal, late.signal]) : late.signal;
  const headers = { ...options.headers };
  if (token.get()) headers.Authorization = `Bearer ${token.get()}`;
  // A proxy that serves the page under a prefix may decode %2F in the path. The header lets the node undo that.
  if (location.pathname !== "/") headers["Peercron-Path"] = path.split("?")[0];
  let response;
  try {
    response = await fetch(`.${path}`, { ...options, headers, signal, cache: "no-store", redirect: "manual" });
  } catch (error) {
    if (options.signal?.aborted) throw error;
    // The browser does not tell a script whether the node has refused the connection, or it has refused the certificate.
    if (location.protocol === "https:" && !late.signal.aborted)
      throw new Problem(0, NO_CONNECTION, "the browser cannot connect: the node is down, or has a new certificate");
    throw new Problem(0, "unreachable", "the node does not answer");
  } finally {
    clearTimeout(timer);
  }
  if (isSignInOfProxy(response)) {
    response.body?.cancel().catch(() => null);
    // 511 is "Network Authentication Required". With 401, the page would ask for an access token.
    throw new Problem(511, PROXY_SIGN_IN, "your sign-in at the proxy has expired; reload the page to sign in again");
  }
  recordDate(response.headers.get("Date"));
  lastIndex = Number(response.headers.get("Peercron-Index")) || lastIndex;
  lastLevel = Number(response.headers.get("Peercron-Level")) || lastLevel;
  if (!response.ok && response.status !== 304) throw await problemOf(response);
  return response;
}

/** The API never redirects, never sends HTML, and gives each refusal as a problem. @param {Response} response */
function isSignInOfProxy({ type, ok, status, headers }) {
  const content = headers.get("Content-Type") ?? "";
  if ([401, 403, 511].includes(status)) return !content.startsWith("application/problem+json");
  return type === "opaqueredirect" || (ok && content.startsWith("text/html"));
}

/** @param {Response} response */
async function problemOf(response) {
  try {
    /** @type {Api.Problem} */
    const { code, detail, title, errors = [] } = JSON.parse(await textOf(response));
    const listed = errors.map(({ path, message }) => `${path}: ${message}`).join("; ");
    return new Problem(response.status, code, detail || listed || title, errors);
  } catch {
    return new Problem(response.status, "", `the node returned HTTP ${response.status}`);
  }
}

/** Return the body of a response. @param {Response} response @param {AbortSignal} [signal] */
export async function textOf(response, signal) {
  const late = new AbortController();
  const timer = setTimeout(() => late.abort(), BODY_MS);
  try {
    return await new Response(response.body?.pipeThrough(new TransformStream(), { signal: late.signal })).text();
  } catch (error) {
    if (signal?.aborted) throw error;
    throw new Problem(0, "unreachable", "the response of the node was interrupted");
  } finally {
    clearTimeout(timer);
  }
}

/** @param {string} text */
function jsonOf(text) {
  try {
    return JSON.parse(text);
  } catch {
    throw new Problem(502, "", "the response is not from the node, but perhaps from a proxy");
  }
}

/** Reads are stale, so that the page also works without a leader. @param {string} path */
const stale = (path) =>
  path.includes("consistency=") ? path : `${path}${path.includes("?") ? "&" : "?"}consistency=stale`;

/** The last responses that had an ETag, by their path. @type {Map<string, {etag: string, text: string}>} */
const responses = new Map();

/** Send a GET request and return its text. @param {string} path @param {AbortSignal} [signal] */
export async function readText(path, signal, timeout = TIMEOUT_MS) {
  const known = responses.get(path);
  const response = await send(stale(path), { signal, headers: known ? { "If-None-Match": known.etag } : {} }, timeout);
  const text = known && response.status === 304 ? known.text : await textOf(response, signal);
  const etag = response.headers.get("ETag");
  responses.delete(path);
  if (etag) responses.set(path, { etag, text });
  if (responses.size > RESPONSES_KEPT) responses.delete([...responses.keys()][0]);
  return text;
}

/**
 * Send a GET request and return its JSON.
 * @param {string} path
 * @param {AbortSignal} [signal]
 * @param {number} [timeout]
 * @returns {Promise<any>} the caller names its type from the namespace Api
 */
export const read = async (path, signal, timeout) => withTimesOfPage(jsonOf(await readText(path, signal, timeout)));

/** Rewrite the times in each `reason` of a response, so that the page has one notation. @param {any} value */
function withTimesOfPage(value) {
  if (!(value instanceof Object)) return value;
  if (typeof value.reason === "string") value.reason = inNotation(value.reason);
  for (const [key, inner] of Object.entries(value)) if (!USERS_DATA.includes(key)) withTimesOfPage(inner);
  return value;
}

/**
 * Return the result of a request, or the Problem instead of throwing it, so that only one card of a view fails.
 * @template Result
 * @param {Promise<Result>} request
 * @returns {Promise<Result | Problem>}
 */
export function orProblem(request) {
  return request.catch((error) => {
    if (error instanceof Problem && error.status !== 401) return error;
    throw error;
  });
}

/**
 * Send a write and return the JSON of its response. While there is no leader or no response, it is sent again. The
 * Idempotency-Key keeps the cluster from doing it twice.
 * @param {string} path
 * @param {unknown} [body] a text is sent as it is
 * @param {{method?: string, type?: string, headers?: Record<string, string>, tries?: number, timeout?: number}} [options]
 *   `tries`: 1 for routes that ignore the key
 * @returns {Promise<any>} the caller names its type from the namespace Api
 */
export async function write(path, body, options = {}) {
  const { method = "POST", type = "application/json", tries = TRIES, timeout = TIMEOUT_MS } = options;
  /** @type {Record<string, string>} */
  const headers = { "Idempotency-Key": newKey(), ...options.headers };
  if (body !== undefined) headers["Content-Type"] = type;
  const content = body === undefined || typeof body === "string" ? body : JSON.stringify(body);
  const since = String(lastIndex);
  const honoursKeys = lastLevel > 0;
  let mayBeDone = false;
  for (let tried = 1; ; tried++) {
    try {
      return jsonOf(await textOf(await send(path, { method, headers, body: content }, timeout)));
    } catch (error) {
      if (!(error instanceof Problem) || REFUSED.includes(error.status)) throw error;
      const isPassing = PASSING.includes(error.status);
      mayBeDone ||= isPassing && error.status !== 503;
      error.isUnknown = mayBeDone;
      if (!isPassing || tried === tries || (mayBeDone && !honoursKeys)) throw error;
      // A busy cluster may have dropped the result of the first try. Then it refuses this one.
      if (mayBeDone) headers["Idempotency-Since"] = since;
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    }
  }
}

/** Return the header that refuses a write unless its object has this revision. @param {number | string} revision */
export const ifMatch = (revision) => ({ "If-Match": `"${revision}"` });

function newKey() {
  return Array.from(crypto.getRandomValues(new Uint8Array(12)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Parse JSON, and keep numbers that the browser would round, for `JSON.stringify`. @param {string} text */
export function exactJson(text) {
  const { rawJSON } = /** @type {{rawJSON?: (source: string) => unknown}} */ (JSON);
  /** @type {(key: string, value: unknown, context?: {source: string}) => unknown} */
  const keep = (_, value, context) =>
    rawJSON && context && typeof value === "number" && `${value}` !== context.source ? rawJSON(context.source) : value;
  return JSON.parse(text, keep);
}
