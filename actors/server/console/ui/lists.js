// The tables of locks and sessions, and the controls around them.

import { call } from "../api.js";
import { h } from "../dom.js";
import { count, duration, elapsed, enumText, number, percent } from "../format.js";
import { href } from "../route.js";
import { badge, icon, message, muted, none, note, table } from "./components.js";
import { awaitedLink, host, lockLink, metadata, name, pastSessionLink, sessionLink } from "./names.js";
import { hasSize, isPaused, sizeBadge, slotsOf } from "./pools.js";

/** The number of rows on one page of a table. */
export const pageSize = 50;

// Cursors only lead forward, so paging back relies on remembering the last maxRememberedPages
// cursors.
const previousPages = new Map();
const maxRememberedPages = 200;

/** Returns the links to the pages before and after the current one. The cursor is params[key]. */
export function pager(page, params, nextCursor, key = "cursor") {
  const current = href(page, params);
  const next = nextCursor && href(page, { ...params, [key]: nextCursor });
  if (next) previousPages.set(`${key} ${next}`, current);
  if (previousPages.size > maxRememberedPages) {
    const [oldest] = previousPages.keys();
    previousPages.delete(oldest);
  }
  const links = [
    ["First", params[key] && href(page, { ...params, [key]: "" })],
    ["Previous", previousPages.get(`${key} ${current}`)],
    ["Next", next],
  ].map(([text, target]) => target && h("a", { class: "button", key: text, href: target }, text));
  // A page can have several pagers, and a screen reader must be able to tell them apart.
  const label = key === "cursor" ? "Pages" : `Pages of ${key.replace(/[A-Z]/, " $&").toLowerCase()}`;
  return links.some(Boolean) && h("nav", { class: "pager", "aria-label": label }, links);
}

/**
 * Pages through rows that are all loaded. The cursor params[key] is the index of the first row. It
 * returns the rows to show and the controls for below them. The total counts rows that the server
 * has left out too.
 */
export function paged(page, params, key, rows, total = rows.length) {
  // The list may have become shorter since the link was made.
  const lastPage = Math.max(0, Math.ceil(rows.length / pageSize) - 1);
  const start = Math.min(Number(params[key] ?? 0), lastPage * pageSize);
  const end = Math.min(start + pageSize, rows.length);
  const range = `Showing ${number(start + 1)} to ${number(end)} of ${number(total)}.`;
  const rest = end === rows.length && total > end && " To find one of the others, search for its name.";
  return {
    shown: rows.slice(start, end),
    controls: [total > end - start && note(range, rest), pager(page, params, end < rows.length && String(end), key)],
  };
}

// The server examines a bounded number of items per call, so a filtered page may take several calls
// to fill. This many calls examine about 130,000 names, or 25,000 locks if the filter is a host.
const maxCallsPerPage = 16;

/**
 * Calls ListLocks or ListSessions until request.pageSize items are found. The key is the response's
 * list.
 */
export async function loadPage(method, key, request) {
  const items = [];
  let cursor = request.cursor;
  for (let calls = 0; calls < maxCallsPerPage; calls++) {
    const page = await call(method, { ...request, cursor, pageSize: request.pageSize - items.length });
    items.push(...page[key]);
    cursor = page.nextCursor;
    if (!cursor || items.length === request.pageSize) break;
  }
  return { [key]: items, nextCursor: cursor };
}

const filterField = (app, param, label) =>
  h(
    "div",
    { class: "field", key: param },
    icon("search"),
    h("input", {
      id: param,
      value: app.params[param] ?? "",
      placeholder: label,
      "aria-label": label,
      autocomplete: "off",
      autocapitalize: "off",
      spellcheck: "false",
      oninput: (event) => app.setParams({ [param]: event.target.value, cursor: "" }),
    }),
  );

/**
 * Returns the controls that filter a list as the user types. Each state is [text, value of
 * stateParam].
 */
export function filters(app, stateParam, states) {
  const button = ([text, value]) => {
    const pressed = String((app.params[stateParam] ?? "") === value);
    const onclick = () => app.setParams({ [stateParam]: value, cursor: "" });
    return h("button", { "aria-pressed": pressed, onclick }, text);
  };
  return h(
    "div",
    { class: "toolbar" },
    filterField(app, "contains", "Name contains"),
    app.params.prefix !== undefined && filterField(app, "prefix", "Name starts with"),
    filterField(app, "host", "Exact host"),
    h("div", { class: "toggle" }, states.map(button)),
  );
}

/**
 * Returns the message for a filtered page without items. If there is a next page, the search is not
 * over.
 */
export const noMatches = (title, nextCursor) =>
  nextCursor
    ? message("search", h("h2", {}, "No match so far"), h("p", {}, "Choose Next to search further."))
    : message("search", h("h2", {}, title));

/** Returns a lock's mode and, for a semaphore, how many slots are in use and its stored size. */
export const lockMode = (lock) => [usage(lock), hasSize(lock) && [" ", sizeBadge(lock)]];

function usage(lock) {
  const { holders, holderCount, minHold } = lock;
  if (minHold) return badge("neutral", "minimum hold");
  if (!holderCount) return !isPaused(lock) && badge("good", "free");
  const slots = slotsOf(lock);
  if (slots === undefined) return badge("held", enumText(holders[0].lease.mode));
  const fill = h("span", { style: { width: percent(Math.min(1, holderCount / slots)) } });
  return badge("held", `semaphore ${holderCount}/${slots}`, h("span", { class: "meter" }, fill));
}

/** Returns a mark for a lease that has been revoked. */
export const revokedMark = (lease) => lease.revoked && [" ", badge("bad", "revoked")];

/** Returns a table of locks, each with its oldest holder. */
export function lockTable(locks) {
  const owner = (lock) => (lock.holders[0] ?? lock.minHold).session;
  const holder = (lock) => [
    lock.minHold ? pastSessionLink(lock.minHold.session, lock.name) : sessionLink(lock.holders[0].session),
    lock.holderCount > 1 && muted(` +${number(lock.holderCount - 1)}`),
    lock.holders.length > 0 && revokedMark(lock.holders[0].lease),
  ];
  // A lock that has a size is listed even if it has neither a holder nor a minimum hold.
  const ifOwned = (cell) => {
    return (lock) => (lock.holders.length > 0 || lock.minHold ? cell(lock) : none());
  };
  return table(locks, (lock) => lock.name, [
    ["Lock", (lock) => lockLink(lock.name)],
    ["Mode", lockMode, "fit"],
    ["Holder", ifOwned(holder)],
    ["Host", ifOwned((lock) => host(owner(lock)))],
    ["Metadata", ifOwned((lock) => metadata(owner(lock))), "optional"],
    ["Token", ifOwned((lock) => (lock.holders[0]?.lease ?? lock.minHold).token), "number"],
    ["Held for", ({ holders }) => (holders.length > 0 ? elapsed(holders[0]) : none()), "number"],
    ["Queue", (lock) => (lock.waiterCount ? badge("waiting", number(lock.waiterCount)) : none()), "number"],
  ]);
}

/** Returns a session's state: waiting, holding or idle. */
export function sessionState({ waitingFor, nestedWaitingFor, leaseCount }) {
  if (waitingFor || nestedWaitingFor) return badge("waiting", "waiting");
  return leaseCount ? badge("held", "holding") : badge("neutral", "idle");
}

/**
 * Returns the lock at which a session or its nested job is queued, and the number of others that
 * the session asked for. It returns false if neither is waiting.
 */
export function awaitedLocks(user, { waitingFor, nestedWaitingFor, requestedCount }) {
  if (!waitingFor) return Boolean(nestedWaitingFor) && [awaitedLink(user, nestedWaitingFor), muted(" (nested job)")];
  return [awaitedLink(user, waitingFor), requestedCount > 1 && muted(` +${number(requestedCount - 1)}`)];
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
    ["Waiting for", (session) => awaitedLocks(user, session) || none()],
    ["Metadata", ({ info }) => metadata(info), "optional"],
    ["Expires in", ({ remaining }) => duration(remaining), "number"],
  ]);
}
