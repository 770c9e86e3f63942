import { call } from "../api.js";
import { h } from "../dom.js";
import { href } from "../route.js";
import { card, heading, note } from "../ui/components.js";
import { lockTable, sessionTable } from "../ui/lists.js";
import { lockLink, name } from "../ui/names.js";

const pageSize = 10;

export const title = () => "Search";

export async function load({ prefix }) {
  const [locks, sessions] = await Promise.all([
    call("ListLocks", { prefix, pageSize }),
    call("ListSessions", { prefix, pageSize }),
  ]);
  return { locks, sessions };
}

export function view({ user, params: { prefix = "" } }, { locks, sessions }) {
  const showAll = (page, { nextCursor }) => nextCursor && h("a", { href: href(page, { prefix }) }, `Show all ${page}`);
  const noLocks = note("No matching lock is in use.", prefix && [" Show the history of ", lockLink(prefix), "."]);
  return [
    heading(["Names that start with “", name(prefix), "”"]),
    card(
      "Sessions",
      showAll("sessions", sessions),
      sessions.sessions.length ? sessionTable(user, sessions.sessions) : note("No matching session is open."),
    ),
    card("Locks", showAll("locks", locks), locks.locks.length ? lockTable(locks.locks) : noLocks),
  ];
}
