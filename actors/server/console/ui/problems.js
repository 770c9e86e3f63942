// Describes deadlocks, expiries, revocations and rejected writes in sentences, for every page that
// lists them.

import { h } from "../dom.js";
import { ago, duration, secondsSince, timeOfDay } from "../format.js";
import { href } from "../route.js";
import { icon, note } from "./components.js";
import { lockLink, name, sessionOnHost } from "./names.js";

/** Returns the time of an event, and how long ago that was. */
export const when = ({ time }) =>
  time && h("time", { datetime: time }, timeOfDay(time), " · ", h("span", {}, ago(secondsSince(time))));

/** Returns the events of a ListProblems response, newest first. */
export const allProblems = ({ deadlocks, expiries, revocations, rejectedWrites }) =>
  [...deadlocks, ...expiries, ...revocations, ...rejectedWrites].sort((a, b) => b.revision - a.revision);

/** Returns a list of problems. It uses expiries to find out who held a rejected token. */
export function problemList(events, expiries, emptyText = "No recent problems.") {
  if (!events.length) return note(emptyText);
  const items = events.map((event) => {
    const { tone, iconName, title, text } = describe(event, expiries);
    return h(
      "li",
      { key: event.revision },
      h("span", { class: `symbol ${tone}` }, icon(iconName)),
      h("strong", {}, title),
      when(event),
      h("p", {}, text),
    );
  });
  return h("ul", { class: "problems" }, items);
}

function describe(event, expiries) {
  const { type, session, lock, token } = event;
  if (type === "EVENT_TYPE_DEADLOCK") {
    const cycle = h("a", { href: href("deadlock", { revision: event.revision }) }, "Show the cycle");
    const cause = event.closedBy && ", because a pool was resized";
    const text = [sessionOnHost(session), " was aborted while it waited for ", lockLink(lock), cause, ". ", cycle];
    return { tone: "bad", iconName: "cycle", title: "Deadlock victim", text };
  }
  if (event.cause === "CAUSE_REVOKED") {
    const user = event.user ? ["User ", name(event.user)] : "An operator";
    if (type === "EVENT_TYPE_WITHDRAWN") {
      const text = [user, " revoked ", sessionOnHost(session), " while it waited for ", lockLink(lock), "."];
      return { tone: "bad", iconName: "alert", title: "Wait revoked", text };
    }
    const text = [
      [user, " revoked ", lockLink(lock), ` (token\u00a0${token}) from `, sessionOnHost(session)],
      type === "EVENT_TYPE_LEASE_ENDED" ? " by force." : ".",
    ];
    return { tone: "bad", iconName: "alert", title: "Lease revoked", text };
  }
  if (type === "EVENT_TYPE_LEASE_ENDED") {
    let reason = event.cause === "CAUSE_SESSION_EXPIRED" ? "its keepalives stopped" : "it reached its deadline";
    if (event.outage) reason = `the lock service was unavailable for up to ${duration(event.outage)}`;
    const text = [sessionOnHost(session), " lost ", lockLink(lock), ` (token\u00a0${token}) when ${reason}.`];
    return { tone: "waiting", iconName: "clock", title: "Lease expired", text };
  }
  // A write has no session, and any job can send any token. The session that held the token is
  // therefore not necessarily the one that wrote.
  const holder = expiries.find((expiry) => expiry.lock === lock && expiry.token === token)?.session;
  const text = [
    ["A job", event.user && [" of user ", name(event.user)]],
    event.once ? [" tried to record ", name(event.once), " as done"] : [" tried to write key ", name(event.key)],
    [" under ", lockLink(lock), ` with token\u00a0${token}`],
    holder && [", last held by ", sessionOnHost(holder)],
    `. The store had accepted ${event.acceptedToken}.`,
  ];
  return { tone: "bad", iconName: "denied", title: "Write rejected", text };
}
