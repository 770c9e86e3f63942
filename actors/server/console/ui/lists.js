// The tables of locks and sessions, and the controls around them.

import { h } from "../dom.js";
import { count, duration, enumText, number, percent } from "../format.js";
import { href } from "../route.js";
import { badge, icon, muted, none, table } from "./components.js";
import { awaitedLink, host, lockLink, metadata, name, pastSessionLink, sessionLink } from "./names.js";

/** The number of rows on one page of a table. */
export const pageSize = 50;

// Cursors only lead forward, so paging back relies on remembering the last maxRememberedPages cursors.
const previousPages = new Map();
const maxRememberedPages = 200;

/** Returns the links to the pages before and after the current one. */
export function pager(page, params, nextCursor) {
  const current = href(page, params);
  const next = nextCursor && href(page, { ...params, cursor: nextCursor });
  if (next) previousPages.set(next, current);
  if (previousPages.size > maxRememberedPages) previousPages.delete(previousPages.keys().next().value);
  const links = [
    ["First", params.cursor && href(page, { ...params, cursor: "" })],
    ["Previous", previousPages.get(current)],
    ["Next", next],
  ].map(([text, target]) => target && h("a", { class: "button", key: text, href: target }, text));
  return links.some(Boolean) && h("nav", { class: "pager", "aria-label": "Pages" }, links);
}

/** Returns the field that filters a list as the user types. */
export const prefixField = (app, label) =>
  h(
    "div",
    { class: "field" },
    icon("search"),
    h("input", {
      id: "prefix",
      value: app.params.prefix ?? "",
      placeholder: label,
      "aria-label": label,
      autocomplete: "off",
      spellcheck: "false",
      oninput: (event) => app.setParams({ prefix: event.target.value, cursor: "" }),
    }),
  );

/** Returns a lock's mode and, for a semaphore, how many slots are in use. */
export function lockMode({ holders, holderCount, limit, minHold }) {
  if (minHold) return badge("neutral", "minimum hold");
  if (!holderCount) return badge("good", "free");
  if (!limit) return badge("held", enumText(holders[0].lease.mode));
  const fill = h("span", { style: { width: percent(Math.min(1, holderCount / limit)) } });
  return badge("held", `semaphore ${holderCount}/${limit}`, h("span", { class: "meter" }, fill));
}

/** Returns a mark for a lease that has been revoked. */
export const revokedMark = (lease) => lease.revoked && [" ", badge("bad", "revoked")];

/** Returns a table of locks, each with its oldest holder. */
export function lockTable(locks) {
  const owner = (show) => (lock) => show((lock.holders[0] ?? lock.minHold).session);
  const holder = (lock) => [
    lock.minHold ? pastSessionLink(lock.minHold.session, lock.name) : sessionLink(lock.holders[0].session),
    lock.holderCount > 1 && muted(` +${number(lock.holderCount - 1)}`),
    lock.holders.length > 0 && revokedMark(lock.holders[0].lease),
  ];
  return table(locks, (lock) => lock.name, [
    ["Lock", (lock) => lockLink(lock.name)],
    ["Mode", lockMode, "fit"],
    ["Holder", holder],
    ["Host", owner(host)],
    ["Metadata", owner(metadata), "optional"],
    ["Token", (lock) => (lock.holders[0]?.lease ?? lock.minHold).token, "number"],
    ["Held for", (lock) => (lock.minHold ? none() : duration(lock.holders[0].heldFor)), "number"],
    ["Queue", (lock) => (lock.waiterCount ? badge("waiting", number(lock.waiterCount)) : none()), "number"],
  ]);
}

/** Returns a session's state: waiting, holding or idle. */
export function sessionState({ waitingFor, leaseCount }) {
  if (waitingFor) return badge("waiting", "waiting");
  return leaseCount ? badge("held", "holding") : badge("neutral", "idle");
}

/** Returns a table of sessions. */
export function sessionTable(user, sessions) {
  const holds = ({ leases, leaseCount }) => (leaseCount > 1 ? count(leaseCount, "lock") : lockLink(leases[0].lock));
  return table(sessions, (session) => session.info.id, [
    ["Session", ({ info }) => sessionLink(info)],
    ["State", sessionState, "fit"],
    ["Host", ({ info }) => host(info)],
    sessions.some(({ info }) => info.user) && ["User", ({ info }) => name(info.user)],
    ["Holds", (session) => (session.leaseCount ? holds(session) : none())],
    ["Waiting for", ({ waitingFor }) => (waitingFor ? awaitedLink(user, waitingFor) : none())],
    ["Metadata", ({ info }) => metadata(info), "optional"],
    ["Expires in", ({ remaining }) => duration(remaining), "number"],
  ]);
}
