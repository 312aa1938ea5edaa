// @ts-check
// Server-sent events, such as those of `/tail`. The browser's EventSource cannot send a token, so the stream is read here.

import { ApiError, authorized } from "./api.js";

const RETRY_MS = 2_000;

/**
 * Splits the received text into whole events and the rest (WHATWG HTML §9.2.5, as far as the API uses it).
 * @param {string} text
 * @returns {{ events: any[], rest: string }}
 */
export function split(text) {
  const blocks = text.split("\n\n");
  const rest = blocks.pop() ?? "";
  const data = blocks.map((block) => block.split("\n").find((line) => line.startsWith("data: ")));
  return { events: data.filter(Boolean).map((line) => JSON.parse(/** @type {string} */ (line).slice(6))), rest };
}

/**
 * Follows the events until the returned function is called. A broken stream is opened again.
 * @param {string} path With its query.
 * @param {object} heard
 * @param {(events: any[]) => void} heard.events
 * @param {(error: Error | null) => void} heard.state `null`: the stream is open.
 */
export function listen(path, { events, state }) {
  const stop = new AbortController();
  const follow = async () => {
    while (!stop.signal.aborted) {
      try {
        await read(path, stop.signal, events, () => state(null));
        if (stop.signal.aborted) return;
        state(new ApiError(0, "no_answer", "The connection ended. The page connects again."));
      } catch (error) {
        if (stop.signal.aborted) return;
        state(error);
        // The filter is invalid, so a retry would fail too.
        if (error instanceof ApiError && error.status >= 400 && error.status < 500 && error.status !== 429) return;
      }
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  };
  follow();
  return () => stop.abort();
}

/**
 * @param {string} path With its query.
 * @param {AbortSignal} signal
 * @param {(events: any[]) => void} events
 * @param {() => void} opened
 */
async function read(path, signal, events, opened) {
  const response = await authorized(path, { signal });
  if (!response.ok || !response.body) {
    const body = await response.json().catch(() => ({}));
    throw new ApiError(response.status, body.code ?? "", body.message ?? `The node answered with status ${response.status}.`);
  }
  opened();
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (;;) {
    // A broken connection is an end, too.
    const { done, value } = await reader.read().catch(() => ({ done: true, value: "" }));
    if (done || signal.aborted) return;
    const found = split(text + value);
    text = found.rest;
    if (found.events.length) events(found.events);
  }
}
