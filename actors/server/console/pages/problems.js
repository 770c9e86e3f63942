// The page of recent problems: all of them, or those that concern one lock or session. Each kind has
// its own list, whose cursor is the parameter with the name of that kind.

import { call } from "../api.js";
import { h } from "../dom.js";
import { href, wholeNumber } from "../route.js";
import { card, heading, muted, note } from "../ui/components.js";
import { pageSize, pager } from "../ui/lists.js";
import { lockLink } from "../ui/names.js";
import { problemKinds, problemList } from "../ui/problems.js";

export const section = "problems";

export const forms = Object.fromEntries(problemKinds.map(({ kind }) => [kind, wholeNumber]));

export const title = () => "Problems";

export async function load(params) {
  const list = (request) => call("ListProblems", { lock: params.lock, sessionId: params.session, ...request });
  const latest = await list({ pageSize });
  const loadKind = async ({ kind }) => {
    const { [kind]: events } = params[kind] ? await list({ pageSize, maxRevision: params[kind] }) : latest;
    // A list of large events is shorter than pageSize, so its length does not show that it is complete.
    const maxRevision = events.length > 0 && events.at(-1).revision - 1;
    const older = maxRevision ? (await list({ pageSize: 1, maxRevision }))[kind] : [];
    return [kind, { events, nextCursor: older[0]?.revision }];
  };
  return Object.fromEntries(await Promise.all(problemKinds.map(loadKind)));
}

function scope({ lock, session }) {
  const subjects = [
    lock && [" ", lockLink(lock)],
    lock && session && " and",
    session && [" ", h("a", { href: href("session", { id: session }) }, "this session")],
  ];
  return (lock || session) && muted("Only those that concern", subjects);
}

export function view({ params }, lists) {
  const list = ({ kind, title, remark }) => {
    const { events, nextCursor } = lists[kind];
    return card(
      title,
      nextCursor && !params[kind] && `Latest ${events.length}`,
      problemList(events, lists.expiries.events, params[kind] ? "No older ones are kept." : "None recently."),
      remark && note(remark),
      pager("problems", params, nextCursor, kind),
    );
  };
  return [
    heading("Problems", { status: scope(params) }),
    h("div", { class: "halves top", key: "lists" }, problemKinds.map(list)),
  ];
}
