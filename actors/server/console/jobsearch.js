// Runs ListJobs for the current page. It reads the history, which is too slow for a page to
// wait for, and too expensive to repeat with every poll.

import { serverNow, streamAdmin } from "./api.js";

// After a search, the next one waits for minPauseMillis, and for pauseFactor times as long as the
// server worked on it.
const minPauseMillis = 10000;
const pauseFactor = 20;
// The server responds about once a second while it works, so a longer silence is a stall of the
// server, the network or the browser. A search that is silent for maxSilenceMillis has failed.
const maxStepMillis = 1500;
const maxSilenceMillis = 30000;

let current;
let notify;

/** Sets the function that is called whenever the search has made progress. */
export function onJobSearchChange(listener) {
  notify = listener;
}

/** Cancels the search, and forgets its answer. */
export function stopJobSearch() {
  current?.controller?.abort();
  current = undefined;
}

/** Ends the pause after the last search, so that the next poll repeats it. */
export function expireJobSearch() {
  if (current) current.dueAt = 0;
}

/**
 * Returns the search for a query, and starts or repeats it if that is due and isSettled(search) is
 * false. The query has the optional fields of a ListJobsRequest. The search changes as responses
 * arrive. It has these fields:
 *
 *   request  the ListJobsRequest
 *   answer   the latest ListJobsResponse, if any; a provisional one never replaces a complete one
 *   time     the server's time in milliseconds when the search for that answer began
 *   error    why the last attempt failed, if it did
 *   running  whether a call is in progress
 */
export function searchJobs({ text = "", from, to } = {}, isSettled = () => false) {
  const request = { text, from: from || undefined, to: to || undefined };
  if (JSON.stringify(current?.request) !== JSON.stringify(request)) {
    stopJobSearch();
    current = { request, dueAt: 0 };
  }
  if (performance.now() >= current.dueAt && !isSettled(current)) repeatJobSearch();
  return current;
}

/** Repeats the search now, unless it is running. */
export async function repeatJobSearch() {
  const search = current;
  if (search.running) return;
  const controller = new AbortController();
  let lastResponse = performance.now();
  let worked = 0;
  const time = serverNow();
  const watch = () => setTimeout(() => controller.abort(), maxSilenceMillis);
  let watchdog = watch();
  search.controller = controller;
  search.running = true;
  try {
    await streamAdmin("ListJobs", search.request, controller.signal, (answer) => {
      clearTimeout(watchdog);
      watchdog = watch();
      worked += Math.min(performance.now() - lastResponse, maxStepMillis);
      lastResponse = performance.now();
      if (answer.provisional && search.answer && !search.answer.provisional) return;
      Object.assign(search, { answer, time, error: undefined });
      notify();
    });
  } catch (error) {
    search.error = error;
  }
  clearTimeout(watchdog);
  search.running = false;
  search.dueAt = performance.now() + Math.max(minPauseMillis, search.error ? 0 : pauseFactor * worked);
  notify();
}
