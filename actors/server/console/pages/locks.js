// The list of locks. The server filters and pages it, because there may be too many to load.

import { h } from "../dom.js";
import { oneOf } from "../route.js";
import { heading } from "../ui/components.js";
import { filters, loadPage, lockTable, noMatches, pageSize, pager } from "../ui/lists.js";
import { firstLock } from "../ui/states.js";

export const section = "locks";

export const title = () => "Locks";

const states = [
  ["All", ""],
  ["Contended", "1"],
];

export const forms = { contended: oneOf(states) };

export async function load({ prefix, contains, host, cursor, contended }) {
  const request = { prefix, contains, host, cursor, contended: Boolean(contended), pageSize };
  const page = await loadPage("ListLocks", "locks", request);
  return { ...page, filtered: Boolean(prefix || contains || host || cursor || contended) };
}

export function view(app, { locks, nextCursor, filtered }) {
  const empty = filtered
    ? noMatches("No matching lock is in use", nextCursor)
    : firstLock("No lock is in use", app.user);
  return [
    heading("Locks"),
    h(
      "div",
      { class: "card", key: "list" },
      filters(app, "contended", states),
      locks.length ? lockTable(locks) : empty,
      pager("locks", app.params, nextCursor),
    ),
  ];
}
