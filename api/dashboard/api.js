// @ts-check
// Requests to the HTTP API of the node that served this page. A request that fails is not repeated. A request that
// needs a token waits until the user has entered one.

const BASE = "/api/v1";
/** The prefix of the page's files, and of the endpoints that only this page uses. */
const OWN = "/dashboard/";
const KEY = "raftmq.token";
/** Longer than the server lets a request take (35 s by default). */
const PATIENCE_MS = 40_000;

export class ApiError extends Error {
  /**
   * @param {number} status 0: there was no answer.
   * @param {string} code From the API's list, or `no_answer`, `too_slow`, `no_json`.
   * @param {string} message
   * @param {number} [unreadLost] With the code `loses_unread`: the most messages that the change would lose.
   */
  constructor(status, code, message, unreadLost = 0) {
    super(message);
    this.status = status;
    this.code = code;
    this.unreadLost = unreadLost;
    /** The request was a change, and may have taken effect. */
    this.isUnknown = false;
  }
}

/** The codes that leave open whether a change has happened. The empty one is the error of a proxy. */
const UNCONFIRMED = new Set(["", "internal_error", "no_leader", "node_unreachable", "not_kept", "answer_timeout", "stopping"]);

/**
 * @typedef {object} Answer
 * @property {any} body JSON or text.
 * @property {string} text The body as it came, in which no number is rounded.
 * @property {number[]} unreachable Nodes that are missing in the answer.
 * @property {string | null} next The cursor of the next page.
 * @property {number | null} total Rows on all pages.
 * @property {string | null} version Of the object, for `If-Match`.
 */

/** @typedef {{ method?: string, body?: object, patience?: number, headers?: Record<string, string> }} Options */

/** @type {(refused: boolean) => Promise<void>} */
let login = async () => { throw new ApiError(401, "unauthorized", "A token is needed."); };
/** @type {Promise<void> | null} */
let waiting = null;

/**
 * Sets the function that asks the user for a token. Its argument: whether the last token was refused.
 * @param {(refused: boolean) => Promise<void>} ask
 */
export function whenUnauthorized(ask) {
  login = ask;
}

/** @typedef {"full" | "read-only" | "accounts"} Access The scope of the token. */

/** @type {(access: Access) => void} */
let accessKnown = () => {};

/**
 * Sets the function that learns from each answer what the token may do.
 * @param {(access: Access) => void} tell
 */
export function whenAccessKnown(tell) {
  accessKnown = tell;
}

/** The token. Only this tab has it, and it is gone when the tab is closed. */
export const token = {
  get: () => sessionStorage.getItem(KEY),
  /** @param {string} value */
  set: (value) => sessionStorage.setItem(KEY, value),
  clear: () => sessionStorage.removeItem(KEY),
};

/**
 * Asks `path` below /api/v1, or a path of the page itself.
 * @param {string} path
 * @param {Options} options
 * @returns {Promise<Answer>}
 */
export async function ask(path, options = {}) {
  const { method = "GET", body, patience = PATIENCE_MS, headers } = options;
  const asking = authorized(path, { method, headers, body: body && JSON.stringify(body) }, patience).then(read);
  return method === "GET" || /[?&]dry_run=true/.test(path) ? asking : asking.catch(ofChange);
}

/**
 * Notes in the error of a change whether its result is unknown.
 * @param {ApiError} error
 * @returns {never}
 */
function ofChange(error) {
  const isLost = error.status === 0 || error.code === "no_json";
  error.isUnknown = isLost || (error.status >= 500 && UNCONFIRMED.has(error.code) && !/Nothing was \w+/.test(error.message));
  throw error;
}

/**
 * Keeps a token if the API accepts it. Each request with a wrong one counts as a guess, so no poll may have it.
 * @param {string} typed
 */
export async function tryToken(typed) {
  await read(await send("", {}, typed, PATIENCE_MS));
  token.set(typed);
}

/**
 * Repeats a request until the token is accepted, and returns the response with its body unread.
 * @param {string} path
 * @param {RequestInit} request
 * @param {number} patience For each request without a signal of its own, in milliseconds; the time for a login is not part of it.
 * @returns {Promise<Response>}
 */
export async function authorized(path, request, patience = PATIENCE_MS) {
  for (;;) {
    const sent = token.get();
    const response = await send(path, request, sent, patience);
    if (response.ok) accessKnown(/** @type {Access} */ (response.headers.get("x-access") ?? "full"));
    if (response.status !== 401) return response;
    await response.text();
    if (token.get() === sent) await logIn(sent !== null);
  }
}

/**
 * Adds a named token. The first one closes an open API, and this tab then takes it as its own. Requests that are refused
 * meanwhile wait for that, instead of asking the user.
 * @param {object} body
 * @returns {Promise<{ name: string, token: string }>}
 */
export function createToken(body) {
  const create = async () => {
    const sent = token.get();
    const { body: created } = await send("/accounts/tokens", { method: "POST", body: JSON.stringify(body) }, sent, PATIENCE_MS).then(read).catch(ofChange);
    // An open API ignores a token that the tab has from earlier.
    const isLockedOut = sent === null || (await send("", {}, sent, PATIENCE_MS).catch(() => null))?.status === 401;
    if (isLockedOut) token.set(created.token);
    return created;
  };
  const creating = create();
  const release = () => { waiting = null; };
  waiting ??= creating.then(release, release);
  return creating;
}

/**
 * One login for all requests that wait for it.
 * @param {boolean} refused
 */
function logIn(refused) {
  waiting ??= login(refused).finally(() => { waiting = null; });
  return waiting;
}

/**
 * @param {string} path
 * @param {RequestInit} request
 * @param {string | null} sent
 * @param {number} patience
 */
async function send(path, request, sent, patience) {
  const headers = new Headers(request.headers);
  if (request.body) headers.set("Content-Type", "application/json");
  if (sent !== null) headers.set("Authorization", `Bearer ${octets(sent)}`);
  const signal = request.signal ?? AbortSignal.timeout(patience);
  try {
    return await fetch(path.startsWith(OWN) ? path : BASE + path, { ...request, headers, signal, cache: "no-store" });
  } catch (error) {
    if (error.name === "AbortError") throw error;
    if (error.name === "TimeoutError") throw new ApiError(0, "too_slow", "The node did not answer in time.");
    throw new ApiError(0, "no_answer", `${location.host} does not answer.`);
  }
}

/**
 * Encodes a token as UTF-8 octets, which a header can carry. A wrong token is then refused instead of throwing.
 * @param {string} text
 */
function octets(text) {
  return String.fromCharCode(...new TextEncoder().encode(text));
}

/**
 * @param {Response} response
 * @returns {Promise<Answer>}
 */
async function read(response) {
  const { body, text } = await parse(response);
  if (!response.ok) throw new ApiError(response.status, body?.code ?? "", body?.message ?? `The node answered with status ${response.status}.`, body?.unread_lost);
  const { headers } = response;
  const total = headers.get("x-total-count");
  return {
    body,
    text,
    unreachable: (headers.get("x-unreachable-nodes") ?? "").split(",").filter(Boolean).map(Number),
    next: headers.get("x-next-cursor"),
    total: total === null ? null : Number(total),
    version: headers.get("etag"),
  };
}

/** @param {Response} response */
async function parse(response) {
  let text;
  try {
    text = await response.text();
  } catch {
    throw new ApiError(0, "no_answer", `The connection to ${location.host} ended during the answer.`);
  }
  if (!response.headers.get("content-type")?.startsWith("application/json")) return { body: text, text };
  try {
    return { body: JSON.parse(text), text };
  } catch {
    throw new ApiError(response.status, "no_json", "The answer is not valid JSON.");
  }
}

/**
 * A query string of the values that are not empty.
 * @param {Record<string, string | number | boolean | null | undefined>} values
 */
export function query(values) {
  const given = Object.entries(values).filter(([, value]) => value !== "" && value !== null && value !== undefined);
  return given.length ? `?${new URLSearchParams(given.map(([name, value]) => [name, String(value)]))}` : "";
}

/** One segment of a path. Not for names that clients choose: a browser resolves `.` and `..`, also when they are encoded. */
export const segment = encodeURIComponent;
