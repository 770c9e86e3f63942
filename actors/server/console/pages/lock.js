// The page of one lock: who holds it, who waits, and what has happened to it recently. If the
// holder is waiting too, the page names the root blocker (see ui/chain.js).

import { call, ignore, isAdmin } from "../api.js";
import { h } from "../dom.js";
import { count, duration, elapsed, enumText, number, seconds, startTime, timeBefore } from "../format.js";
import { href, required, wholeNumber } from "../route.js";
import { rootCallout } from "../ui/chain.js";
import { badge, card, columns, heading, icon, none, note, table, tiles } from "../ui/components.js";
import { lockMode, paged, revokedMark } from "../ui/lists.js";
import { fullName, host, metadata, pastSessionLink, sessionHref, sessionLink, sessionOnHost } from "../ui/names.js";
import { outcomeBadge } from "../ui/outcomes.js";
import { describeSize, hasSize, isPaused, isQueuePaused, requestMode, slotsOf } from "../ui/pools.js";
import { loadProblems, problemsCard } from "../ui/problems.js";
import { clearMinHoldButton, revokeLeaseButton } from "../ui/revoke.js";
import { hasVersion, skipsCard, wasSkipped, workColumns } from "../ui/skips.js";
import { endedBadly, timeline, timelineLegend } from "../ui/timeline.js";

const isSet = (waiter) => waiter.setSize > 0;
const hasSlot = (holder) => holder.lease.slot !== undefined;
// A circular holder of a semaphore is itself waiting, through others, for that semaphore's queue.
const isCircular = (holder) => holder.circular;
const circularMark = (holder) => isCircular(holder) && [" ", badge("waiting", "circular")];

export const section = "locks";

export const forms = { name: required, holders: wholeNumber, queue: wholeNumber };

export const title = ({ params }) => params.name || "Lock";

export async function load({ name }) {
  const [{ lock, timeline: intervals }, problems] = await Promise.all([
    call("GetLock", { lock: name, timeline: true }),
    loadProblems({ lock: name }),
  ]);
  // The first waiter may have left the queue since GetLock, so its chain may be missing or start at
  // another lock.
  const sessionId = lock.waiters[0]?.session.id;
  let chain;
  if (sessionId && !isQueuePaused(lock)) {
    chain = await call("GetWaitChain", { sessionId }).catch(ignore("not_found", "permission_denied"));
  }
  const first = chain?.links[0]?.lock;
  const holderIsWaiting = first?.name === name && (chain.links.length > 1 || first.holders.some(isCircular));
  return { lock, intervals, problems, chain: holderIsWaiting && chain };
}

export function view(app, { lock, intervals, problems, chain }) {
  const hasTimeline = intervals.length > 0 || lock.holderCount > 0 || lock.waiterCount > 0;
  // The first waiter need not have waited longest, because a job with several locks may have waited
  // in other queues before this one (N15).
  const [longestWait] = lock.waiters.toSorted((a, b) => seconds(b.waitedFor) - seconds(a.waitedFor));
  const slots = slotsOf(lock);
  return [
    heading(fullName(lock.name), {
      parent: { text: "Locks", href: href("locks") },
      status: lockMode(lock),
      actions: chain && h("a", { class: "button", href: sessionHref(lock.waiters[0].session) }, "Show wait chain"),
    }),
    chain && rootCallout(app, chain),
    hasSize(lock) && sizeCallout(app, lock),
    lock.minHold && minHoldCallout(app, lock),
    tiles([
      { label: "Holders", value: number(lock.holderCount) + (slots === undefined ? "" : ` of ${number(slots)}`) },
      { label: "Waiters", value: number(lock.waiterCount) },
      { label: "Longest wait", value: longestWait ? elapsed(longestWait) : "–" },
      { label: "Last token", value: lock.lastToken },
    ]),
    lock.holderCount > 0 && holdersCard(app, lock),
    lock.waiterCount > 0 && queueCard(app, lock),
    hasTimeline && card("Timeline", timelineLegend(), timeline(lock, intervals, problems.rejectedWrites)),
    skipsCard(app, lock.name, intervals),
    columns(historyCard(app, lock, intervals), problemsCard({ lock: lock.name }, problems)),
  ];
}

const sizeCallout = (app, lock) =>
  h(
    "section",
    { class: "callout waiting", key: "size" },
    icon("alert"),
    h("div", {}, h("h2", {}, isPaused(lock) ? "Paused" : "Resized"), h("p", {}, describeSize(app, lock))),
  );

function minHoldCallout(app, lock) {
  const { session, remaining } = lock.minHold;
  const text = [
    sessionOnHost(session, pastSessionLink(session, lock.name)),
    ` has finished, but the lock stays unavailable for ${duration(remaining)}.`,
  ];
  const cause = h("div", { class: "cause" }, h("p", {}, text), clearMinHoldButton(app, lock));
  return h(
    "section",
    { class: "callout waiting", key: "hold" },
    icon("clock"),
    h("div", {}, h("h2", {}, "Minimum hold"), cause),
  );
}

function holdersCard(app, lock) {
  const { shown: holders, controls } = paged("lock", app.params, "holders", lock.holders, lock.holderCount);
  return card(
    "Holders",
    null,
    table(holders, ({ lease }) => lease.token, [
      ["Session", (holder) => [sessionLink(holder.session), revokedMark(holder.lease), circularMark(holder)]],
      ["Host", ({ session }) => host(session)],
      ["Metadata", ({ session }) => metadata(session), "optional"],
      ...workColumns(holders),
      holders.some(hasSlot) && ["Slot", ({ lease }) => lease.slot ?? none(), "number"],
      ["Token", ({ lease }) => lease.token, "number"],
      ["Since", (holder) => startTime(app, holder), "number"],
      ["Held for", elapsed, "number"],
      ["Expires in", ({ lease }) => duration(lease.remaining), "number"],
      isAdmin(app.user, lock.name) && ["Action", (holder) => revokeLeaseButton(app, holder), "number action"],
    ]),
    controls,
  );
}

function queueCard(app, lock) {
  const { shown: waiters, controls } = paged("lock", app.params, "queue", lock.waiters, lock.waiterCount);
  return card(
    "Queue",
    waiters.some(hasVersion)
      ? "A higher version takes over the position and the wait of a lower one"
      : "First come, first served",
    table(waiters, ({ session }) => session.id, [
      ["Session", ({ session, position }) => [h("span", { class: "position" }, position), sessionLink(session)]],
      ["Host", ({ session }) => host(session)],
      ["Metadata", ({ session }) => metadata(session), "optional"],
      ...workColumns(waiters),
      ["Mode", (waiter) => requestMode(waiter, lock), "fit"],
      waiters.some(isSet) && ["Asked for", ({ setSize }) => count(setSize || 1, "lock"), "number"],
      ["Since", (waiter) => startTime(app, waiter), "number"],
      ["Waiting for", elapsed, "number"],
    ]),
    controls,
  );
}

function historyCard(app, lock, intervals) {
  const isListed = (interval) => interval.cause !== "CAUSE_UNSPECIFIED" && !wasSkipped(interval);
  const ended = intervals.filter(isListed).reverse();
  if (!ended.length) return card("History", null, note("No lease has ended recently."));
  const ending = (interval) => {
    const cause = enumText(interval.cause);
    let prefix = "";
    if (interval.token === "0") {
      prefix = "left queue: ";
    } else if (interval.revoked && cause !== "revoked") {
      prefix = "revoked, ";
    }
    return badge(endedBadly(interval) ? "bad" : "neutral", prefix, cause);
  };
  return card(
    "History",
    ["The latest only. For more, run ", h("code", {}, "lkactor explain"), "."],
    table(ended, ({ session, token }) => `${session.id} ${token}`, [
      ["Session", ({ session }) => pastSessionLink(session, lock.name)],
      ["Host", ({ session }) => host(session)],
      ...workColumns(ended),
      ["Lease", ending, "fit"],
      ended.some(({ outcome }) => outcome) && ["Job", ({ outcome }) => outcomeBadge(outcome), "fit"],
      ["Token", ({ token }) => (token === "0" ? none() : token), "number"],
      ["Duration", (interval) => duration(interval.duration), "number"],
      ["Ended", ({ endedAgo }) => timeBefore(app, endedAgo), "number"],
    ]),
  );
}
