// Shows the size of a pool (N16). The size is undefined if there is none, and 0 for a pause, so it
// must never be tested for truth.

import { h } from "../dom.js";
import { enumText, number, orEarlier, printable, shellQuote, timeBefore } from "../format.js";
import { badge } from "./components.js";
import { lockLink, name } from "./names.js";

/** Reports whether a lock, requested lock or root blocker has a stored size. */
export const hasSize = ({ size }) => size !== undefined;

/** Reports whether a lock, requested lock or root blocker is paused. */
export const isPaused = ({ size }) => size === 0;

/** Reports whether a pause stops a lock's whole queue, which then depends on no holder. */
export const isQueuePaused = (lock) => isPaused(lock) && lock.waiters[0]?.limit > 0;

/** Returns the number of slots that is in force, or undefined if the lock is not used as a pool. */
export function slotsOf({ size, limit, holders }) {
  if (holders.some(({ lease }) => lease.mode !== "MODE_SHARED")) return undefined;
  // A lock remembers its limit even while it is shared by jobs that name none.
  const isLimited = limit > 0 && (holders.length === 0 || holders.some(({ lease }) => lease.slot !== undefined));
  return size ?? (isLimited ? limit : undefined);
}

/** Returns a label for a stored size, if there is one. */
export function sizeBadge(pool) {
  if (!hasSize(pool)) return false;
  return isPaused(pool) ? badge("bad", "paused") : badge("neutral", `size ${number(pool.size)}`);
}

/** Returns the mode of a request, with its pool's size if that replaces the request's limit. */
export function requestMode({ mode, limit }, pool) {
  if (!limit) return enumText(mode);
  return [`semaphore of ${limit}`, hasSize(pool) && [" ", sizeBadge(pool)]];
}

/** Returns the subject of a sentence about a resize. */
export const resizer = (user) => (user ? ["User ", name(user)] : "An admin");

/** Returns what a resize has done, as the words that follow its subject. */
export function resizeAction(lock, size) {
  if (size === undefined) return [" removed the size of ", lockLink(lock)];
  if (size === 0) return [" paused ", lockLink(lock)];
  return [" set the size of ", lockLink(lock), ` to ${number(size)}`];
}

/** Returns a sentence that names the command that ends a pause. */
export function resumeHint(lock) {
  const operand = `${lock.startsWith("-") ? "-- " : ""}${shellQuote(printable(lock))}`;
  return ["To resume it, run ", h("code", {}, `lkactor pool unset ${operand}`), "."];
}

/** Returns sentences that say who stored the size of a lock, and what follows from it. */
export function describeSize(app, lock) {
  const time = orEarlier(timeBefore(app, lock.resizedAgo), lock.sizeMayBeOlder);
  const resize = [resizer(lock.resizedBy), resizeAction(lock.name, lock.size), ` at ${time}. `];
  if (isPaused(lock)) return [resize, "No job gets a slot. ", resumeHint(lock.name)];
  return [resize, lock.limit > 0 && `That replaces the limit of ${number(lock.limit)} that its jobs ask for.`];
}
