// The list of sessions. The server filters and pages it, because there may be too many to load.

import { seesCluster } from "../api.js";
import { h } from "../dom.js";
import { oneOf } from "../route.js";
import { heading, muted } from "../ui/components.js";
import { filters, loadPage, noMatches, pageSize, pager, sessionTable } from "../ui/lists.js";
import { firstLock } from "../ui/states.js";

export const section = "sessions";

export const title = () => "Sessions";

const states = [
  ["All", ""],
  ["Waiting", "waiting"],
  ["Holding", "holding"],
  ["Idle", "idle"],
];

export const forms = { state: oneOf(states), cursor: /^$|^@?\d{1,18}\// };

export async function load({ prefix, contains, host, state, cursor }) {
  // Only a search also lists the sessions of other users on the user's locks. A blank matches all.
  const request = { prefix, contains: contains || " ", host, cursor, pageSize };
  if (state) request.state = `STATE_${state.toUpperCase()}`;
  const page = await loadPage("ListSessions", "sessions", request);
  return { ...page, filtered: Boolean(prefix || contains || host || state || cursor) };
}

export function view(app, { sessions, nextCursor, filtered }) {
  const empty = filtered
    ? noMatches("No matching session is open", nextCursor)
    : firstLock("No session is open", app.user);
  const scope = "Your own, and those that hold or await your locks.";
  return [
    heading("Sessions", { status: !seesCluster(app.user) && muted(scope) }),
    h(
      "div",
      { class: "card", key: "list" },
      filters(app, "state", states),
      sessions.length ? sessionTable(app.user, sessions) : empty,
      pager("sessions", app.params, nextCursor),
    ),
  ];
}
