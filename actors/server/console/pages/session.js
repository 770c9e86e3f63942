// The page of one session: what it holds, what it waits for and whom it blocks. The server forgets
// a session when it ends, so the page then shows what the history, the problems and a lock's
// timeline say about it.

import { call, ignore, isAdmin } from "../api.js";
import { h } from "../dom.js";
import { count, duration, elapsed, enumText, number, timeOfDay } from "../format.js";
import { apiKey } from "../key.js";
import { href, required, utcTime, wholeNumber } from "../route.js";
import { findRun, searchRun } from "../runsearch.js";
import { chainGraph, rootCallout } from "../ui/chain.js";
import { badge, card, columns, facts, heading, muted, none, note, table } from "../ui/components.js";
import { jobLink, jobNameOf, runText, searchNotes } from "../ui/jobs.js";
import { awaitedLocks, paged, revokedMark, sessionState } from "../ui/lists.js";
import { fullName, host, lockLink, lockList, name, sessionLink } from "../ui/names.js";
import { outcomeBadge } from "../ui/outcomes.js";
import { isQueuePaused, requestMode } from "../ui/pools.js";
import { allProblems, loadProblems, problemsCard } from "../ui/problems.js";
import { revokeLeaseButton, revokeSessionButton } from "../ui/revoke.js";
import { skipsCard } from "../ui/skips.js";
import { fullPage } from "../ui/states.js";

const maxListedLocks = 20;

export const section = "sessions";

export const forms = { id: required, cursor: wholeNumber, requested: wholeNumber, from: utcTime, to: utcTime };

export function title(app, data) {
  const info = data?.session?.info ?? data?.ended;
  return info?.name ?? app.params.job ?? "Session";
}

// The open session that this page showed last. Its name and lock lead to its outcome once it ends.
// It is stored with the API key, because the tab's next user may have other roles.
let lastOpen;

export async function load({ id: sessionId, lock, job, from, to }) {
  const key = apiKey();
  // Another user's session is visible only while it holds or awaits one of this user's locks.
  let denial;
  const unlessDenied = (error) => {
    if (error.code === "permission_denied") denial = error;
    return ignore("not_found", "permission_denied")(error);
  };
  const [state, chain, problems] = await Promise.all([
    call("GetSession", { sessionId, blocked: true }).catch(unlessDenied),
    call("GetWaitChain", { sessionId }).catch(unlessDenied),
    loadProblems({ session: sessionId }),
  ]);
  if (state && chain) {
    lastOpen = { ...state.session, key };
    return { ...state, chain, problems };
  }
  const seen = !denial && lastOpen?.info.id === sessionId && lastOpen.key === key ? lastOpen : undefined;
  lock ??= seen?.leases[0]?.lock;
  const intervals = await findInTimeline(lock, sessionId);
  // A deadlock is also listed for the sessions that survived it, and only its cycle names those.
  const records = [...allProblems(problems), ...intervals];
  const sessions = records.flatMap(({ session, cycle = [] }) => [session, ...cycle.map(({ blocker }) => blocker)]);
  const ended = sessions.find((session) => session?.id === sessionId) ?? seen?.info;
  const outcome = records.find((record) => record.outcome)?.outcome;
  const jobName = ended?.name ?? job;
  if (denial && !jobName) throw denial;
  const found = jobName && (await searchRun(sessionId, { text: jobName, from, to }));
  return { ...found, ended, isHidden: Boolean(denial), outcome, lock, intervals, problems };
}

async function findInTimeline(lock, sessionId) {
  if (!lock) return [];
  const response = await call("GetLock", { lock, timeline: true }).catch(ignore("permission_denied"));
  return response?.timeline?.filter(({ session }) => session.id === sessionId) ?? [];
}

export function view(app, data) {
  const { session, contended, contendedCount, blocked, blockedTruncated, chain, intervals, problems } = data;
  const run = findRun(data.jobSearch, app.params.id);
  const ended = data.ended ?? run?.session;
  const recentProblems = allProblems(problems).length > 0 && problemsCard({ session: app.params.id }, problems);
  const parent = { text: "Sessions", href: href("sessions") };
  if (ended) {
    const explanation = data.isHidden
      ? note("This session is open, but it no longer holds or awaits any of your locks.")
      : note("This session is not open. It was closed or has expired.");
    const job = jobLink(jobNameOf(ended), app.params);
    const pairs = [["Job", job], ...(run ? runFacts(run, data.locks) : []), ...sessionFacts(ended)];
    const details = card("Details", null, explanation, facts(pairs));
    const reported = data.outcome ? outcomeBadge(data.outcome) : badge("neutral", data.isHidden ? "open" : "ended");
    const status = run?.ended ? runText(run) : reported;
    return [
      heading(fullName(ended.name), { parent, status }),
      columns([details, skipsCard(app, data.lock, intervals), recentProblems], metadataCard(ended)),
    ];
  }
  if (!session) {
    const summary = data.isHidden ? "This session is outside your prefixes" : "This session is not open";
    // A link with a job's name was made for a real session, which may be older than the history.
    const reason = data.jobSearch ? "It was closed or has expired." : "It was closed, has expired or never existed.";
    const text = !data.isHidden && h("p", {}, reason);
    return fullPage("session", summary, text, data.jobSearch && searchNotes(data.jobSearch));
  }
  const isWaiting = chain.links.length > 0;
  const awaited = contended.filter((lock) => !isQueuePaused(lock));
  const graph =
    isWaiting || awaited.length > 0
      ? chainGraph(session.info, awaited, chain)
      : note("This session is not waiting, and no other is waiting for it.");
  return [
    heading(fullName(session.info.name), {
      parent,
      status: sessionState(session),
      actions: revokeSessionButton(app, session),
    }),
    isWaiting && rootCallout(app, chain),
    columns(
      [
        card("Wait chain", null, graph),
        session.requestedCount > 1 && requestCard(app, session),
        session.leaseCount > 0 && leasesCard(app, session, contended, contendedCount),
        blocked.length > 0 && blockedCard(blocked, blockedTruncated),
      ],
      [detailsCard(app, session), metadataCard(session.info), recentProblems],
    ),
  ];
}

const blockedCard = (blocked, truncated) =>
  card(
    "Blocked sessions",
    `${truncated ? "At least " : ""}${count(blocked.length, "session")}, directly or through others`,
    table(blocked, ({ waiter }) => waiter.session.id, [
      ["Session", ({ waiter }) => sessionLink(waiter.session)],
      ["Host", ({ waiter }) => host(waiter.session)],
      ["Waiting for", ({ lock }) => lockLink(lock)],
      ["Held by", ({ holder }) => sessionLink(holder)],
      ["Waited", ({ waiter }) => elapsed(waiter), "number"],
    ]),
    truncated && note("There are too many to list them all. Open a blocked session to see what it blocks."),
  );

// The run itself names only one of its locks. The history may have the others.
const runFacts = ({ started, ended, waited, worked, lock }, locks) => [
  locks?.names.length > 0
    ? [locks.isPartial ? "Locks include" : "Locks", lockList(locks.names, maxListedLocks)]
    : lock && ["Locks include", lockLink(lock)],
  started && ["Started", timeOfDay(started)],
  ended && ["Ended", timeOfDay(ended)],
  waited && ["Waited", duration(waited)],
  worked && ["Worked", duration(worked)],
];

const sessionFacts = (info) => [
  ["Host", host(info)],
  info.user && ["User", name(info.user)],
  ["Age", [`#${info.age}`, muted(" in opening order")]],
  ["ID", h("code", {}, info.id)],
];

function detailsCard(app, session) {
  const { info, ttl, remaining, leaseCount } = session;
  const awaited = awaitedLocks(app.user, session);
  return card(
    "Details",
    null,
    facts([
      awaited && ["Waiting for", awaited],
      ["Leases", number(leaseCount)],
      ["Expires in", `${duration(remaining)} of ${duration(ttl)}`],
      ...sessionFacts(info),
    ]),
  );
}

function metadataCard({ metadata }) {
  const entries = Object.entries(metadata).map((entry) => entry.map(fullName));
  return entries.length > 0 && card("Metadata", null, facts(entries));
}

// The states of a requested lock and their tones, in the order in which they are listed. A lock is
// "kept" if the request has already taken it, and keeps it while it waits for the others.
const requestedStates = [
  ["STATE_BUSY", "busy", "waiting"],
  ["STATE_KEPT", "kept", "held"],
  ["STATE_FREE", "free", "good"],
];

// Lists the locks that the session has asked for in one request (N15). The card of leases pages
// with the parameter "cursor", so this one uses "requested".
function requestCard(app, { requested, requestedCount }) {
  const groups = requestedStates
    .map(([state, text, tone]) => ({ text, tone, locks: requested.filter((lock) => lock.state === state) }))
    .filter(({ locks }) => locks.length > 0);
  const rows = groups.flatMap(({ text, tone, locks }) => locks.map((lock) => ({ ...lock, text, tone })));
  const totals = groups.map(({ text, locks }) => `${number(locks.length)} ${text}`);
  const hidden = requestedCount - requested.length;
  if (hidden > 0) totals.push(`${number(hidden)} outside your prefixes`);
  const { shown, controls } = paged("session", app.params, "requested", rows);
  return card(
    "Requested locks",
    `${count(requestedCount, "lock")}: ${totals.join(", ")}`,
    table(shown, ({ lock }) => lock, [
      ["Lock", ({ lock }) => lockLink(lock)],
      ["Mode", (request) => requestMode(request, request), "fit"],
      ["State", ({ text, tone }) => badge(tone, text), "fit"],
    ]),
    controls,
  );
}

// GetSession returns all leases at once, so this card pages through them itself and its cursor is
// an index. Leases with waiters come first.
function leasesCard(app, { info, leases }, contended, contendedCount) {
  const queues = new Map(contended.map((lock) => [lock.name, lock.waiterCount]));
  const waiters = (lease) => queues.get(lease.lock) ?? 0;
  const unlisted = contendedCount - contended.length;
  const unknown = () => (unlisted > 0 ? muted(`≤ ${number(contended.at(-1).waiterCount)}`) : none());
  const sorted = leases.toSorted((a, b) => waiters(b) - waiters(a));
  const { shown, controls } = paged("session", app.params, "cursor", sorted);
  const queue = (lease) => {
    const length = waiters(lease);
    return length > 0 ? badge("waiting", number(length)) : unknown();
  };
  const revoke = (lease) => revokeLeaseButton(app, { session: info, lease });
  return card(
    "Leases",
    null,
    table(shown, (lease) => lease.lock, [
      ["Lock", (lease) => [lockLink(lease.lock), revokedMark(lease)]],
      ["Mode", ({ mode, slot }) => (slot === undefined ? enumText(mode) : `semaphore slot ${slot}`), "fit"],
      ["Token", (lease) => lease.token, "number"],
      ["Expires in", (lease) => duration(lease.remaining), "number"],
      ["Queue", queue, "number"],
      shown.some((lease) => isAdmin(app.user, lease.lock)) && ["Action", revoke, "number action"],
    ]),
    unlisted > 0 && note(`Showing the ${contended.length} longest queues, and omitting ${number(unlisted)} more.`),
    controls,
  );
}
