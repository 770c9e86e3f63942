// The page of recent problems: all of them, or those that concern one lock or session. Each kind has
// its own list, whose cursor is the parameter with the name of that kind.
//
// The list of all failed jobs comes from the history, which survives a restart. The history is not
// searched by lock or session, so the other lists come from the server's memory.

import { call } from "../api.js";
import { h } from "../dom.js";
import { searchJobs } from "../jobsearch.js";
import { href, wholeNumber } from "../route.js";
import { card, heading, muted, note } from "../ui/components.js";
import { failedJobList, hasFailed, searchNotes, searchStatus } from "../ui/jobs.js";
import { paged, pageSize, pager } from "../ui/lists.js";
import { lockLink } from "../ui/names.js";
import { problemKinds, problemList, sinceNote } from "../ui/problems.js";

export const section = "problems";

export const forms = Object.fromEntries(problemKinds.map(({ kind }) => [kind, wholeNumber]));

export const title = () => "Problems";

export async function load(params) {
  const list = (request) => call("ListProblems", { lock: params.lock, sessionId: params.session, ...request });
  const jobSearch = !params.lock && !params.session && searchJobs();
  const latest = await list({ pageSize });
  const loadKind = async ({ kind }) => {
    const { [kind]: events } = params[kind] ? await list({ pageSize, maxRevision: params[kind] }) : latest;
    // A list of large events is shorter than pageSize, so its length does not show that it is complete.
    const maxRevision = events.length > 0 && events.at(-1).revision - 1;
    const older = maxRevision ? (await list({ pageSize: 1, maxRevision }))[kind] : [];
    return [kind, { events, nextCursor: older[0]?.revision }];
  };
  const kinds = problemKinds.filter(({ kind }) => !jobSearch || kind !== "failedJobs");
  const lists = Object.fromEntries(await Promise.all(kinds.map(loadKind)));
  return { jobSearch, kinds, lists, since: latest.since };
}

function scope({ lock, session }) {
  const subjects = [
    lock && [" ", lockLink(lock)],
    lock && session && " and",
    session && [" ", h("a", { href: href("session", { id: session }) }, "this session")],
  ];
  return (lock || session) && muted("Only those that concern", subjects);
}

function failedJobsCard(params, search) {
  const jobs = search.answer?.jobs.filter(hasFailed) ?? [];
  const { shown, controls } = paged("problems", params, "failedJobs", jobs);
  return card(
    "Failed jobs",
    searchStatus(search),
    jobs.length > 0 && failedJobList(shown),
    searchNotes(search, !jobs.length && "None"),
    controls,
  );
}

export function view({ params }, { jobSearch, kinds, lists, since }) {
  const list = ({ kind, title, remark }) => {
    const { events, nextCursor } = lists[kind];
    return card(
      title,
      nextCursor && !params[kind] && `Latest ${events.length}`,
      problemList(events, lists.expiries.events, params[kind] ? "No older ones are kept." : "None recently."),
      sinceNote({ since }),
      remark && note(remark),
      pager("problems", params, nextCursor, kind),
    );
  };
  return [
    heading("Problems", { status: scope(params) }),
    h("div", { class: "halves top", key: "lists" }, jobSearch && failedJobsCard(params, jobSearch), kinds.map(list)),
  ];
}
