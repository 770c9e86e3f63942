// Shows what a session is ultimately waiting for, from a GetWaitChain response.
//
// The service finds the root blockers, and this file only presents them. Two kinds of holder have
// no link in the response, although they are waiting: those in continuesAt, where the response was
// cut off, and the circular holders of a semaphore. A circular holder waits, directly or through
// others, for that same semaphore. That is no deadlock as long as another holder can free a slot
// (N11).

import { h } from "../dom.js";
import { count, duration, elapsed, number, startTime } from "../format.js";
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

const isPause = ({ holder, lock }) => !holder && !lock.minHold;

// Returns the ID of the session that a link holds up: its waiter, or the parent of a nested job.
const ownerOf = ({ parentId, waiter }) => parentId || waiter.session.id;

const findRoot = (roots, lock, { id }) =>
  roots.find((root) => root.lock.name === lock.name && root.holder?.session.id === id);

function locksOf(links) {
  const byName = new Map(links.map(({ lock }) => [lock.name, lock]));
  return [...byName.values()];
}

// A shared request that could join the holders is waiting for the exclusive ones ahead of it (Q1).
function writersAhead({ waiter, lock }) {
  if (waiter.mode !== "MODE_SHARED") return [];
  return lock.waiters.filter(({ mode, position }) => mode !== "MODE_SHARED" && position < waiter.position);
}

// Returns the links that lead to the roots. The chain ends at a paused queue, because revoking a
// holder there would not move it, and at a holder that closes a cycle. A link comes after the one
// whose lock its owner holds.
function linksToRoots({ links, roots }) {
  const reached = new Set(links.slice(0, 1).map(ownerOf));
  const kept = [];
  for (const link of links) {
    if (!reached.has(ownerOf(link))) continue;
    const lock = isQueuePaused(link.lock) ? { ...link.lock, holders: [], holderCount: 0 } : link.lock;
    for (const { session } of lock.holders) {
      if (!findRoot(roots, lock, session)?.cycle) reached.add(session.id);
    }
    kept.push({ ...link, lock });
  }
  return kept;
}

/** Returns the callout that says what a chain is ultimately waiting for. */
export function rootCallout(app, chain) {
  const links = linksToRoots(chain);
  const locks = locksOf(links).reverse();
  const causes = chain.roots.slice(0, maxRoots).map((root) => describeRoot(app, root));
  const more = chain.rootCount - causes.length;
  if (locks.some(isRedacted)) causes.push({ text: "The chain continues at a lock outside your prefixes." });
  if (!causes.length) {
    // The service has stopped its search before it reached a root.
    const holders = locks.flatMap((lock) => lock.holders);
    const last = holders.find(({ session }) => chain.continuesAt.includes(session.id));
    const text = last && ["The chain continues at ", sessionOnHost(last.session), ", which is waiting too."];
    causes.push({ text: text ?? "The chain is too large to follow to its end." });
  }
  const resized = locks.filter((lock) => hasSize(lock) && !isPaused(lock)).slice(-maxRoots);

  const causeElement = ({ key, text, action }) => h("div", { class: "cause", key }, h("p", {}, text), action);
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
      causes.map(causeElement),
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

function describeRoot(app, root) {
  const { lock, holder, cycle } = root;
  if (isPause(root)) return { text: describeSize(app, lock) };
  if (lock.minHold) {
    return { text: [lockLink(lock.name), ` is under a minimum hold for another ${duration(lock.minHold.remaining)}.`] };
  }
  const { session, lease } = holder;
  const text = [
    h("strong", {}, sessionOnHost(session)),
    [" has held ", lockLink(lease.lock), ` for ${elapsed(holder)}, since ${startTime(app, holder)}.`],
    lease.revoked && ` The lease is revoked, and expires in ${duration(lease.remaining)}.`,
    cycle && " It is itself waiting behind that lock, through a nested job. The service does not break such a cycle.",
  ];
  return { key: `${session.id} ${lease.lock}`, text, action: revokeLeaseButton(app, holder) };
}

/**
 * Returns the graph from the direct waiters of a session, through that session, down to its root
 * blockers.
 */
export function chainGraph(self, contended, chain) {
  const { roots, continuesAt } = chain;
  const links = linksToRoots(chain);
  const paused = new Set(roots.filter(isPause).map(({ lock }) => lock.name));
  const owners = new Set(links.map(ownerOf));
  const waiters = new Map(links.map(({ waiter }) => [waiter.session.id, waiter]));
  const nodes = new Map();
  const edges = [];
  const lockID = (lock) => `lock ${lock.name}`;
  const toLock = (lock, text) => h("a", { href: href("lock", { name: lock.name }) }, text);

  const addSession = (session, holder) => {
    if (continuesAt.includes(session.id)) {
      nodes.set(session.id, sessionNode(session, { via: "held by", detail: "waiting", tag: "Chain continues" }));
      return;
    }
    if (!owners.has(session.id)) {
      const detail = `held ${elapsed(holder ?? {})}`;
      nodes.set(session.id, sessionNode(session, { via: "held by", detail, tone: "root", tag: "Root blocker" }));
      return;
    }
    const waiter = waiters.get(session.id);
    const detail = waiter ? waiter.waitedFor && `waiting ${elapsed(waiter)}` : "has a nested job";
    const style = session.id === self.id ? { tone: "self", tag: "This session" } : {};
    nodes.set(session.id, sessionNode(session, { via: "held by", detail, ...style }));
  };

  let ownLease;
  for (const lock of contended.slice(0, maxBranches)) {
    const [first] = lock.waiters;
    const { session } = first;
    const id = `queue ${lock.name}`;
    if (lock.waiterCount > 1) {
      const link = toLock(lock, count(lock.waiterCount, "waiter"));
      nodes.set(id, textNode("", link));
    } else {
      nodes.set(id, sessionNode(session, { detail: `waiting ${elapsed(first)}` }));
    }
    const held = `held ${lock.name}`; // a semaphore may occur again further down
    nodes.set(held, lockNode(lock.name));
    edges.push([id, held], [held, self.id]);
    ownLease ??= lock.holders.find((holder) => holder.session.id === self.id);
  }
  addSession(self, ownLease);

  for (const link of links) {
    if (link.parentId) {
      const { session } = link.waiter;
      const detail = `waiting ${elapsed(link.waiter)}`;
      nodes.set(session.id, sessionNode(session, { via: "runs", detail, tag: "Nested" }));
      edges.push([link.parentId, session.id]);
    }
    const writers = writersAhead(link).slice(0, maxBranches);
    for (const writer of writers) {
      const { session } = writer;
      const id = `ahead ${session.id}`;
      nodes.set(id, sessionNode(session, { via: "behind", detail: `waiting ${elapsed(writer)}` }));
      edges.push([link.waiter.session.id, id], [id, lockID(link.lock)]);
    }
    if (!writers.length) edges.push([link.waiter.session.id, lockID(link.lock)]);
  }

  for (const lock of locksOf(links)) {
    nodes.set(lockID(lock), lockNode(lock.name, isRedacted(lock)));
    // The holders through which the chain continues are always drawn, and circular ones last.
    const isLink = ({ session: { id }, circular }) => !circular && (owners.has(id) || continuesAt.includes(id));
    const quota = lock.holderCount > maxBranches ? maxBranches - 1 : maxBranches;
    const drawn = lock.holders
      .toSorted((a, b) => isLink(b) - isLink(a) || a.circular - b.circular)
      .filter((holder, i) => i < quota || isLink(holder));
    for (const holder of drawn) {
      let { id } = holder.session;
      if (holder.circular) {
        id = `circular ${id} ${lock.name}`;
        nodes.set(id, sessionNode(holder.session, { via: "held by", detail: "waiting", tag: "Circular" }));
      } else if (findRoot(roots, lock, holder.session)?.cycle) {
        id = `cycle ${id} ${lock.name}`;
        nodes.set(id, sessionNode(holder.session, { via: "held by", detail: "waiting", tone: "root", tag: "Cycle" }));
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
