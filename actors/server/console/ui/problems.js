// Describes problems in sentences, for every page that lists them. The server decides which problems
// concern a lock or a session.

import { call, redacted } from "../api.js";
import { h } from "../dom.js";
import { ago, duration, secondsSince, timeOfDay } from "../format.js";
import { href } from "../route.js";
import { card, icon, note } from "./components.js";
import { hidden, lockLink, lockList, name, sessionOnHost } from "./names.js";
import { isDrained, outcomeText } from "./outcomes.js";

const problemsPerKind = 5;
const secondsPerDay = 24 * 60 * 60;

/** The lists of events in a ListProblems response. */
export const problemKinds = [
  { kind: "failedJobs", title: "Failed jobs" },
  { kind: "deadlocks", title: "Deadlock victims" },
  { kind: "expiries", title: "Expired leases" },
  { kind: "revocations", title: "Revocations and cleared holds" },
  {
    kind: "rejectedWrites",
    title: "Rejected writes",
    remark: "Covers only the built-in store, not what your own stores reject.",
  },
];

/** Returns the time of an event, and how long ago that was. */
export const when = ({ time }) =>
  time && h("time", { datetime: time }, timeOfDay(time), " · ", h("span", {}, ago(secondsSince(time))));

/** Returns the events of a ListProblems response, newest first. */
export const allProblems = (problems) =>
  problemKinds.flatMap(({ kind }) => problems[kind]).sort((a, b) => b.revision - a.revision);

/** Fetches the latest problems that concern a subject, which is {lock} or {session}. */
export const loadProblems = ({ lock, session }) =>
  call("ListProblems", { lock, sessionId: session, pageSize: problemsPerKind });

/** Returns the card for the result of loadProblems. */
export function problemsCard(subject, problems) {
  const events = allProblems(problems);
  const isFull = problemKinds.some(({ kind }) => problems[kind].length === problemsPerKind);
  return card(
    "Recent problems",
    events.length > 0 && h("a", { href: href("problems", subject) }, "Show all"),
    problemList(events, problems.expiries),
    sinceNote(problems),
    isFull && note(`Showing the latest ${problemsPerKind} of each kind.`),
  );
}

/** Reports whether the lists of a ListProblems response begin less than a day ago. */
export const beginsRecently = ({ since }) => Boolean(since) && secondsSince(since) < secondsPerDay;

/** Says when the lists of a ListProblems response begin, if that was recently. */
export const sinceNote = (problems, subject = "Nothing is") =>
  beginsRecently(problems) && note(`${subject} known from before ${timeOfDay(problems.since)}.`);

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
  const { type, session, lock, locks, token, outcome } = event;
  if (outcome) {
    const under = locks.length > 0 && [locks.length > 1 ? " Locks: " : " Lock: ", lockList(locks), "."];
    const verb = outcome.kind === "OUTCOME_KIND_CANCELED" || isDrained(outcome) ? " was " : " ";
    const text = [sessionOnHost(session), verb, outcomeText(outcome), ".", under];
    return { tone: "bad", iconName: "alert", title: isDrained(outcome) ? "Run drained" : "Job failed", text };
  }
  if (type === "EVENT_TYPE_DEADLOCK") {
    const cycle = h("a", { href: href("deadlock", { revision: event.revision }) }, "Show the cycle");
    const cause = event.closedBy && ", because a pool was resized";
    const awaited = lock === redacted ? hidden() : lockLink(lock);
    const text = [
      [sessionOnHost(session), " was aborted while it waited for ", awaited, cause, ". "],
      locks.length > 0 && ["It lost ", lockList(locks), ". "],
      cycle,
    ];
    return { tone: "bad", iconName: "cycle", title: "Deadlock victim", text };
  }
  if (event.cause === "CAUSE_REVOKED") {
    const user = event.user ? ["User ", name(event.user)] : "An operator";
    if (type === "EVENT_TYPE_MIN_HOLD_ENDED") {
      const text = [user, " cleared the minimum hold that ", sessionOnHost(session), " left on ", lockLink(lock), "."];
      return { tone: "waiting", iconName: "clock", title: "Minimum hold cleared", text };
    }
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
