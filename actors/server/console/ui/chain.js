// Shows what a session is ultimately waiting for, from a GetWaitChain response.
//
// A root blocker is a holder in the chain that is not waiting itself, or a pool that an admin has
// paused (N16). Two kinds of holder have no link in the response, although they are waiting: those
// in continuesAt, where the response was cut off, and the circular holders of a semaphore. A
// circular holder waits, directly or through others, for that same semaphore. That is no deadlock
// as long as another holder can free a slot (N11).

import { h } from "../dom.js";
import { count, duration, number, timeBefore } from "../format.js";
import { href } from "../route.js";
import { icon } from "./components.js";
import { graph, lockNode, sessionNode, textNode } from "./graph.js";
import { lockLink, sessionOnHost } from "./names.js";
import { describeSize, hasSize, isPaused, isQueuePaused } from "./pools.js";
import { revokeLeaseButton } from "./revoke.js";

// The callout lists at most maxRoots blockers. The graph draws at most maxBranches holders, waiters
// or locks per list.
const maxRoots = 3;
const maxBranches = 3;

// Reports whether the server has redacted a lock in a chain, which leaves its waiter count empty.
// Checking for the name "(redacted)" would not do, because a job can give a real lock that name.
const isRedacted = (lock) => !lock.waiterCount;

const waitersOf = (links) => new Map(links.map(({ waiter }) => [waiter.session.id, waiter]));

function locksOf(links) {
  const byName = new Map(links.map(({ lock }) => [lock.name, lock]));
  return [...byName.values()];
}

// A shared request that could join the holders is waiting for the exclusive ones ahead of it (Q1).
function writersAhead({ waiter, lock }) {
  if (waiter.mode !== "MODE_SHARED") return [];
  return lock.waiters.filter(({ mode, position }) => mode !== "MODE_SHARED" && position < waiter.position);
}

// Reports whether a link's request, or one ahead of it, wants a slot of a paused pool.
function waitsForPause({ waiter, lock }) {
  const ahead = lock.waiters.filter(({ position }) => position < waiter.position);
  return isPaused(lock) && [waiter, ...ahead].some(({ limit }) => limit > 0);
}

const pausedLocksOf = (links) => new Set(links.filter(waitsForPause).map(({ lock }) => lock.name));

// Ends the chain at each paused queue, because revoking a holder there would not move it. A link
// comes after the one whose lock its waiter holds.
function endAtPauses(links) {
  const reached = new Set([links[0]?.waiter.session.id]);
  const kept = [];
  for (const link of links) {
    if (!reached.has(link.waiter.session.id)) continue;
    const lock = isQueuePaused(link.lock) ? { ...link.lock, holders: [], holderCount: 0 } : link.lock;
    for (const { session } of lock.holders) reached.add(session.id);
    kept.push({ ...link, lock });
  }
  return kept;
}

/**
 * Returns the callout that says what a chain is ultimately waiting for, starting with the most
 * distant cause.
 */
export function rootCallout(app, { links: allLinks, continuesAt }) {
  const links = endAtPauses(allLinks);
  const paused = pausedLocksOf(links);
  const waiters = waitersOf(links);
  const describe = (holder) =>
    continuesAt.includes(holder.session.id)
      ? { text: ["The chain continues at ", sessionOnHost(holder.session), ", which is waiting too."] }
      : describeRoot(app, holder);
  const causesAt = (lock) => {
    if (isRedacted(lock)) return [{ text: "The chain continues at a lock outside your prefixes." }];
    if (lock.minHold) {
      const text = [lockLink(lock.name), ` is under a minimum hold for another ${duration(lock.minHold.remaining)}.`];
      return [{ text }];
    }
    return lock.holders.filter(({ session, circular }) => !circular && !waiters.has(session.id)).map(describe);
  };
  const pauseAt = (lock) => (paused.has(lock.name) ? [{ text: describeSize(app, lock) }] : []);
  const locks = locksOf(links).reverse();
  const causes = [...locks.flatMap(pauseAt), ...locks.flatMap(causesAt)];
  const resized = locks.filter((lock) => hasSize(lock) && !isPaused(lock)).slice(-maxRoots);

  const causeElement = ({ key, text, action }) => h("div", { class: "cause", key }, h("p", {}, text), action);
  const more = causes.length - maxRoots;
  const semaphore = locksOf(links).find(({ holders }) => holders.some(({ circular }) => circular));
  const hasUnlistedHolders = links.some(({ lock }) => lock.holderCount > lock.holders.length);
  return h(
    "section",
    { class: "callout bad", key: "roots" },
    icon("alert"),
    h(
      "div",
      {},
      h("h2", {}, causes.length > 1 ? "Root blockers" : "Root blocker"),
      causes.slice(0, maxRoots).map(causeElement),
      more > 0 && h("p", {}, `And ${number(more)} more.`),
      resized.map((lock) => h("p", {}, describeSize(app, lock))),
      semaphore &&
        h(
          "p",
          {},
          ["A holder of ", lockLink(semaphore.name), " is itself waiting behind that queue."],
          " This is not a deadlock, because another holder can free a slot.",
        ),
      hasUnlistedHolders &&
        h("p", {}, "A shared lock has too many holders to follow, so there may be other root blockers."),
    ),
  );
}

function describeRoot(app, holder) {
  const { session, lease, heldFor } = holder;
  const text = [
    h("strong", {}, sessionOnHost(session)),
    [" has held ", lockLink(lease.lock), ` for ${duration(heldFor)}, since ${timeBefore(app, heldFor)}.`],
    lease.revoked && ` The lease is revoked, and expires in ${duration(lease.remaining)}.`,
  ];
  return { key: `${session.id} ${lease.lock}`, text, action: revokeLeaseButton(app, holder) };
}

/**
 * Returns the graph from the direct waiters of a session, through that session, down to its root
 * blockers.
 */
export function chainGraph(self, contended, { links: allLinks, continuesAt }) {
  const links = endAtPauses(allLinks);
  const paused = pausedLocksOf(links);
  const waiters = waitersOf(links);
  const nodes = new Map();
  const edges = [];
  const lockID = (lock) => `lock ${lock.name}`;
  const toLock = (lock, text) => h("a", { href: href("lock", { name: lock.name }) }, text);

  const addSession = (session, holder) => {
    if (continuesAt.includes(session.id)) {
      nodes.set(session.id, sessionNode(session, { via: "held by", detail: "waiting", tag: "Chain continues" }));
      return;
    }
    const waiter = waiters.get(session.id);
    if (!waiter) {
      const detail = `held ${duration(holder?.heldFor)}`;
      nodes.set(session.id, sessionNode(session, { via: "held by", detail, tone: "root", tag: "Root blocker" }));
      return;
    }
    const detail = waiter.waitedFor && `waiting ${duration(waiter.waitedFor)}`;
    const style = session.id === self.id ? { tone: "self", tag: "This session" } : {};
    nodes.set(session.id, sessionNode(session, { via: "held by", detail, ...style }));
  };

  let ownLease;
  for (const lock of contended.slice(0, maxBranches)) {
    const [{ session, waitedFor }] = lock.waiters;
    const id = `queue ${lock.name}`;
    if (lock.waiterCount > 1) {
      const link = toLock(lock, count(lock.waiterCount, "waiter"));
      nodes.set(id, textNode("", link));
    } else {
      nodes.set(id, sessionNode(session, { detail: `waiting ${duration(waitedFor)}` }));
    }
    const held = `held ${lock.name}`; // a semaphore may occur again further down
    nodes.set(held, lockNode(lock.name));
    edges.push([id, held], [held, self.id]);
    ownLease ??= lock.holders.find((holder) => holder.session.id === self.id);
  }
  addSession(self, ownLease);

  for (const link of links) {
    const writers = writersAhead(link).slice(0, maxBranches);
    for (const { session, waitedFor } of writers) {
      const id = `ahead ${session.id}`;
      nodes.set(id, sessionNode(session, { via: "behind", detail: `waiting ${duration(waitedFor)}` }));
      edges.push([link.waiter.session.id, id], [id, lockID(link.lock)]);
    }
    if (!writers.length) edges.push([link.waiter.session.id, lockID(link.lock)]);
  }

  for (const lock of locksOf(links)) {
    nodes.set(lockID(lock), lockNode(lock.name, isRedacted(lock)));
    // The holders through which the chain continues are always drawn, and circular ones last.
    const isLink = ({ session: { id }, circular }) => !circular && (waiters.has(id) || continuesAt.includes(id));
    const quota = lock.holderCount > maxBranches ? maxBranches - 1 : maxBranches;
    const drawn = lock.holders
      .toSorted((a, b) => isLink(b) - isLink(a) || a.circular - b.circular)
      .filter((holder, i) => i < quota || isLink(holder));
    for (const holder of drawn) {
      let { id } = holder.session;
      if (holder.circular) {
        id = `circular ${id} ${lock.name}`;
        nodes.set(id, sessionNode(holder.session, { via: "held by", detail: "waiting", tag: "Circular" }));
      } else {
        addSession(holder.session, holder);
      }
      edges.push([lockID(lock), id]);
    }
    if (paused.has(lock.name)) {
      const id = `pause ${lock.name}`;
      nodes.set(id, textNode("under", toLock(lock, "a pause"), "root"));
      edges.push([lockID(lock), id]);
    }
    const more = lock.holderCount - drawn.length;
    if (more > 0 || lock.minHold) {
      const id = `rest ${lock.name}`;
      const node = lock.minHold
        ? textNode("under", toLock(lock, "a minimum hold"), "root")
        : textNode("held by", toLock(lock, `${number(more)} more`));
      nodes.set(id, node);
      edges.push([lockID(lock), id]);
    }
  }
  return graph("Wait chain", nodes, edges);
}
