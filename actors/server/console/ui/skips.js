// Shows the requests that were skipped: those replaced by a higher version of the option Latest
// (N13), and those whose value of the option Once was already done (N14). They come from a lock's
// timeline; see timeline.js.

import { h } from "../dom.js";
import { timeBefore } from "../format.js";
import { card, muted, none } from "./components.js";
import { lockLink, name, pastSessionLink, sessionOnHost } from "./names.js";

/** Reports whether a holder, waiter or interval has a version. */
export const hasVersion = ({ latest }) => latest !== "0";

/** Reports whether an interval is a request that was replaced, or whose value was done. */
export const wasSkipped = ({ cause }) => cause === "CAUSE_REPLACED" || cause === "CAUSE_DONE";

/** Returns the table columns for the versions and values of holders or waiters, if any has one. */
export const workColumns = (rows) => [
  rows.some(hasVersion) && ["Version", (row) => (hasVersion(row) ? row.latest : none()), "number"],
  rows.some(({ once }) => once) && ["Value", ({ once }) => (once ? name(once) : none())],
];

function reason(lock, { latest, once, successor }) {
  if (!successor) return [" was skipped, already done for ", name(once)];
  const { session } = successor;
  const owner = session
    ? [" of ", sessionOnHost(session, pastSessionLink(session, lock))]
    : [", which ", lockLink(lock), " had recorded"];
  return [` with version ${latest} was replaced by version ${successor.latest}`, owner];
}

/** Returns a card that says why requests among a lock's intervals were not granted, newest first. */
export function skipsCard(app, lock, intervals) {
  const items = intervals.filter(wasSkipped).map((interval) => {
    const { session, endedAgo } = interval;
    const text = h("p", {}, sessionOnHost(session, pastSessionLink(session, lock)), reason(lock, interval), ".");
    return h("li", {}, text, muted(timeBefore(app, endedAgo)));
  });
  return items.length > 0 && card("Replaced and skipped", null, h("ul", { class: "skips" }, items.reverse()));
}
