// Draws a lock's holders and waiters as bars on a time axis, with one row for each session. An
// interval is a lease or a wait that has ended. That of a wait has the token "0".

import { h } from "../dom.js";
import { duration, percent, seconds, secondsSince } from "../format.js";
import { muted, note } from "./components.js";
import { host, name } from "./names.js";
import { isFailure, outcomeText } from "./outcomes.js";
import { hasVersion } from "./skips.js";

// The timeline has a row for each past session, plus at most maxCurrent holders and maxCurrent
// waiters.
const maxCurrent = 10;
// The distances between the ticks of the axis, in seconds. Longer timelines use whole days.
const steps = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21600, 43200];
const maxTicks = 6;

/** Returns the timeline's legend. */
export const timelineLegend = () => [
  legend("held", "Holding"),
  legend("waiting", "Waiting"),
  legend("bad", "Failed, expired or revoked"),
  h("span", { class: "key" }, h("span", { class: "cross" }, "×"), " Write rejected"),
];

const legend = (tone, text) => h("span", { class: "key" }, h("span", { class: `dot ${tone}` }), text);

// The narrowest bar with a label has room for five digits. The tokens of a lock differ at the end,
// so a longer one loses its beginning.
const shortToken = (token) => (token.length > 5 ? `…${token.slice(-3)}` : token);

/** Reports whether an interval ended involuntarily. */
export const endedBadly = ({ cause, revoked }) => revoked || /EXPIRED|REVOKED|VICTIM/.test(cause);

/**
 * Returns a chart of a lock's past and current holders and waiters. Times are in seconds before
 * now.
 */
export function timeline(lock, intervals, rejectedWrites) {
  const past = intervals.map((interval) => {
    const end = seconds(interval.endedAgo);
    const token = interval.token !== "0" && interval.token;
    let tone = "waiting";
    if (token) tone = endedBadly(interval) || isFailure(interval.outcome) ? "bad" : "held";
    return { ...interval, token, tone, start: end + seconds(interval.duration), end };
  });
  const holding = lock.holders.slice(0, maxCurrent).map(({ session, lease, heldFor }) => {
    return { session, token: lease.token, tone: lease.revoked ? "bad" : "held", start: seconds(heldFor), end: 0 };
  });
  const waiting = lock.waiters.slice(0, maxCurrent).map(({ session, latest, setSize, waitedFor }) => {
    // A request for several locks moves between queues, and the service does not say how much of
    // its wait was spent in this one (N15).
    if (setSize) return { session, setSize, waitedFor, tone: "waiting", start: 0, end: 0 };
    return { session, latest, tone: "waiting", start: seconds(waitedFor), end: 0 };
  });
  const bars = [...past, ...holding, ...waiting].sort((a, b) => b.start - a.start);

  const span = Math.max(bars[0].start, maxTicks);
  const wholeDays = 86400 * Math.ceil(span / maxTicks / 86400);
  const step = steps.find((step) => step * maxTicks >= span) ?? wholeDays;
  const ticks = Array.from({ length: Math.floor(span / step) + 1 }, (_, i) => i * step);
  const at = (time) => ({ right: percent(time / span) });

  const drawBar = (bar) => {
    const { token, tone, start, end } = bar;
    const action = token ? `Held token ${token}` : "Waited";
    let title = `${action} for ${duration(start - end)}`;
    if (!token && hasVersion(bar) && start > end) title += ", counting any requests that it replaced";
    if (bar.setSize) title = `Is queued here now, and has waited ${duration(bar.waitedFor)} for ${bar.setSize} locks`;
    if (bar.outcome) title += `. Job: ${outcomeText(bar.outcome)}`;
    const style = { ...at(end), width: percent((start - end) / span) };
    const writes = rejectedWrites.filter((write) => write.token === token && secondsSince(write.time) < span);
    return [
      h("span", { class: `bar ${tone}`, title, style }, token && h("span", {}, shortToken(token))),
      writes.map(({ time }) =>
        h("span", { class: "cross", title: `Write with token ${token} rejected`, style: at(secondsSince(time)) }, "×"),
      ),
    ];
  };
  const gridLines = () => ticks.map((tick) => h("i", { style: at(tick) }));
  const barsBySession = Map.groupBy(bars, (bar) => bar.session.id);
  const rows = [...barsBySession].map(([id, own]) => {
    const { session } = own[0];
    const label = h("div", { class: "label" }, name(session.name), session.metadata.host && muted(" ", host(session)));
    return h("div", { class: "row", key: id }, label, h("div", { class: "track" }, gridLines(), own.map(drawBar)));
  });
  const labels = ticks.map((tick) => h("span", { style: at(tick) }, tick ? `−${duration(tick)}` : "now"));
  const chart = h(
    "div",
    { class: "timeline", role: "img", "aria-label": "Timeline. The tables on this page have the same data." },
    rows,
    h("div", { class: "row", key: "axis" }, h("div", {}), h("div", { class: "ticks" }, labels)),
  );
  const isPartial = Math.max(lock.holderCount, lock.waiterCount) > maxCurrent;
  return [chart, isPartial && note(`Showing only the first ${maxCurrent} current holders and waiters.`)];
}
