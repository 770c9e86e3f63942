// Finds the run of a session that has ended, however long ago. A search covers one day unless it is
// given a period, and lists only a job's latest runs, so this may take several searches.

import { streamAdmin } from "./api.js";
import { searchJobs } from "./jobsearch.js";
import { apiKey } from "./key.js";
import { isTransient } from "./ui/states.js";

const beginning = "1970-01-01T00:00:00Z";
const locksTimeoutMillis = 8000;

// The latest lookup: its key, the query that it has reached, and a promise of the run's locks.
let current;

/** Returns a session's run if it is in the answer of a search. */
export const findRun = (search, id) => search?.answer?.runs.find(({ session }) => session.id === id);

/**
 * Starts or continues the lookup of a session's run, beginning with a query for searchJobs. It
 * returns {jobSearch, locks}: the current search, and the result of readLocks if there is a history.
 */
export async function searchRun(id, query) {
  const key = JSON.stringify([apiKey(), id, query]);
  if (current?.key !== key) current = { key, query };
  const lookup = current;
  const search = () => searchJobs(lookup.query, (search) => findRun(search, id)?.ended);
  const jobSearch = search();
  const run = findRun(jobSearch, id);
  if (!run) {
    lookup.query = nextQuery(jobSearch) ?? lookup.query;
    return { jobSearch: search() };
  }
  if (run.ended && !jobSearch.answer.noHistory) {
    lookup.locks ??= readLocks(run).catch((error) => {
      if (isTransient(error)) lookup.locks = undefined; // the next poll tries again
    });
  }
  return { jobSearch, locks: await lookup.locks };
}

// Returns the query for the runs that a finished search has not listed, if there may be any.
function nextQuery({ request, answer }) {
  if (!answer || answer.provisional) return undefined;
  if (request.from !== beginning) return { text: request.text, from: beginning };
  const job = answer.jobs.find(({ name }) => name === answer.selected);
  const to = answer.runs.at(-1)?.ended;
  const hasMore = Number(job?.runCount) > answer.runs.length;
  const isEarlier = to && (!request.to || Date.parse(to) < Date.parse(request.to));
  return hasMore && isEarlier ? { ...request, to } : undefined;
}

// Returns {names, isPartial} for the locks that a run has held or asked for, or undefined if its
// history takes too long to read. A request for several locks leaves events only on those that it
// has reached, and a refusal does not even say how many locks it was for.
async function readLocks({ session, started, ended }) {
  const request = { sessionPrefix: session.name, from: started, to: ended };
  const locks = new Set();
  let isRefused = false;
  let setSize = 0;
  const timeout = AbortSignal.timeout(locksTimeoutMillis);
  try {
    await streamAdmin("ReadHistory", request, timeout, ({ events }) => {
      for (const event of events) {
        if (event.session?.id !== session.id) continue;
        isRefused ||= event.type === "EVENT_TYPE_REFUSED";
        setSize = Math.max(setSize, event.setSize);
        for (const lock of [event.lock, ...event.locks]) if (lock) locks.add(lock);
      }
    });
  } catch (error) {
    if (timeout.aborted) return undefined;
    throw error;
  }
  return { names: [...locks], isPartial: isRefused || setSize > locks.size };
}
