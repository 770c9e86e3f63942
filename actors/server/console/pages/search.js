// The results of the search field: the first sessions, locks and jobs whose names contain a text.

import { seesCluster } from "../api.js";
import { h } from "../dom.js";
import { searchJobs } from "../jobsearch.js";
import { href } from "../route.js";
import { card, heading, muted, note } from "../ui/components.js";
import { jobTable, searchNotes } from "../ui/jobs.js";
import { loadPage, lockTable, sessionTable } from "../ui/lists.js";
import { lockLink, name } from "../ui/names.js";

const pageSize = 10;

export const title = () => "Search";

// Bookmarks may have the parameter "prefix" instead of "contains".
const searchText = ({ contains, prefix }) => (contains ?? prefix ?? "").trim();

export async function load(params) {
  const request = { contains: searchText(params), pageSize };
  const jobSearch = searchJobs({ text: request.contains });
  const [locks, sessions] = await Promise.all([
    loadPage("ListLocks", "locks", request),
    loadPage("ListSessions", "sessions", request),
  ]);
  return { jobSearch, locks, sessions };
}

export function view({ user, params }, { jobSearch, locks, sessions }) {
  const contains = searchText(params);
  const showAll = (page, { nextCursor }) =>
    nextCursor && h("a", { href: href(page, { contains }) }, `Show all ${page}`);
  const noMatch = ({ nextCursor }, text) => (nextCursor ? "No match so far." : text);
  const noSessions = note(noMatch(sessions, "No matching session is open."));
  // The server lists the sessions of other users only if there is a text to match.
  const guests = contains && ", their holders and waiters,";
  const scope = !seesCluster(user) && muted(`Among your locks${guests} and your own sessions.`);
  const history = contains && [" Show the history of ", lockLink(contains), "."];
  const noLocks = note(noMatch(locks, "No matching lock is in use."), history);
  const jobs = jobSearch.answer?.jobs ?? [];
  return [
    heading(["Names that contain “", name(contains), "”"], { status: scope }),
    card(
      "Sessions",
      showAll("sessions", sessions),
      sessions.sessions.length ? sessionTable(user, sessions.sessions) : noSessions,
    ),
    card("Locks", showAll("locks", locks), locks.locks.length ? lockTable(locks.locks) : noLocks),
    // The jobs arrive later, so they come last, where they cannot move a link from under the pointer.
    card(
      "Jobs",
      jobs.length > pageSize && h("a", { href: href("jobs", { contains }) }, "Show all jobs"),
      jobs.length > 0 && jobTable(jobs.slice(0, pageSize)),
      searchNotes(jobSearch, !jobs.length && "No matching job has run"),
    ),
  ];
}
