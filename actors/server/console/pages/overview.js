// The start page: totals, charts, the root blockers (see ui/chain.js) and the latest problems. A
// user without a role on the empty prefix gets no totals from the server, and sees only the last
// two.

import { call } from "../api.js";
import { h } from "../dom.js";
import { count, duration, elapsed, number, seconds } from "../format.js";
import { searchJobs } from "../jobsearch.js";
import { href } from "../route.js";
import { chart } from "../ui/chart.js";
import { clusterCard } from "../ui/cluster.js";
import { badge, card, columns, heading, icon, muted, none, note, table, tiles } from "../ui/components.js";
import { failedJobList, hasFailed, searchFailure } from "../ui/jobs.js";
import { host, lockLink, pastSessionLink, sessionHref, sessionLink } from "../ui/names.js";
import { hasSize, resumeHint, sizeBadge } from "../ui/pools.js";
import { allProblems, beginsRecently, problemList, sinceNote } from "../ui/problems.js";
import { firstLock } from "../ui/states.js";

const problemsPerKind = 2;
const maxChainDots = 10;
// The figures above the charts cover this many samples.
const recentSamples = 12;

export const section = "";

export const title = () => "Overview";

const isComplete = ({ answer }) => Boolean(answer && !answer.provisional);

export async function load() {
  const [stats, problems] = await Promise.all([call("GetStats"), call("ListProblems", { pageSize: problemsPerKind })]);
  // The history has the failed jobs that a restarted server has forgotten. One search finds them all.
  const jobSearch = beginsRecently(problems) && searchJobs({}, isComplete);
  if (stats.totals) return { stats, problems, jobSearch, inUse: stats.totals.heldLocks + stats.totals.pausedPools };
  const { locks } = await call("ListLocks", { pageSize: 1 });
  return { stats, problems, jobSearch, inUse: locks.length };
}

export function view(app, { stats, problems, jobSearch, inUse }) {
  const empty = h("div", { class: "card", key: "empty" }, firstLock("No lock is in use", app.user));
  return [
    heading("Overview", { status: !stats.totals && muted("Totals and charts require a role on the empty prefix.") }),
    stats.totals && [
      stats.totals.pausedPools > 0 && pausedCallout(stats.totals),
      totalTiles(stats),
      h("div", { class: "thirds activity", key: "thirds" }, charts(app, stats), clusterCard(app.cluster)),
    ],
    columns(inUse ? rootsCard(stats) : empty, problemsCard(problems, jobSearch)),
  ];
}

function problemsCard(problems, jobSearch) {
  const events = allProblems(problems);
  const isForgotten = ({ lastFailure }) =>
    Date.parse(lastFailure?.ended) <= Date.parse(problems.since) &&
    !events.some(({ session }) => session?.id === lastFailure.session?.id);
  const forgotten = jobSearch?.answer?.jobs.filter(hasFailed).filter(isForgotten).slice(0, problemsPerKind) ?? [];
  const isUnsure = jobSearch && !isComplete(jobSearch);
  return card(
    "Recent problems",
    h("a", { href: href("problems") }, "Show all"),
    (events.length > 0 || (!forgotten.length && !isUnsure)) && problemList(events, problems.expiries),
    forgotten.length > 0 && failedJobList(forgotten),
    isUnsure && (searchFailure(jobSearch) || note("Searching for failed jobs…")),
    sinceNote(problems, forgotten.length > 0 ? "Only failed jobs are" : undefined),
  );
}

const pausedCallout = ({ pausedPools }) =>
  h(
    "p",
    { class: "callout waiting", key: "paused" },
    icon("alert"),
    h(
      "span",
      {},
      h("strong", {}, `${count(pausedPools, "pool")} paused. `),
      ["To see who paused which, run ", h("code", {}, "lkactor pool list"), "."],
    ),
  );

const totalTiles = ({ totals }) =>
  tiles([
    { label: "Sessions", value: number(totals.sessions), href: href("sessions") },
    { label: "Held locks", value: number(totals.heldLocks), href: href("locks") },
    { label: "Contended locks", value: number(totals.contendedLocks), href: href("locks", { contended: "1" }) },
    {
      label: "Waiters",
      value: number(totals.waiters),
      remark: totals.waiters > 0 && `longest ${duration(totals.longestWait)}`,
      href: href("locks", { contended: "1" }),
    },
  ]);

function charts(app, { samples, samplePeriod }) {
  const period = seconds(samplePeriod);
  const recent = samples.slice(-recentSamples);
  const grants = recent.reduce((sum, sample) => sum + sample.grants, 0);
  const waited = recent.reduce((sum, sample) => sum + sample.grants * seconds(sample.meanWait), 0);
  const figure = (value, text) => [h("strong", {}, value), ` ${text} ${duration(recent.length * period)}`];
  const perSecond = (rate) => (rate > 0 && rate < 0.05 ? "<0.1/s" : `${number(rate)}/s`);

  const rates = [{ label: "Grants", className: "held", values: samples.map((sample) => sample.grants / period) }];
  const waits = [
    { label: "Longest wait", className: "waiting faint", values: samples.map((sample) => seconds(sample.maxWait)) },
    { label: "mean", className: "waiting", values: samples.map((sample) => seconds(sample.meanWait)) },
  ];
  const scale = (wait) => Math.log1p(wait * 1000); // waits range from milliseconds to hours
  return [
    card(
      "Grant rate",
      figure(perSecond(grants / recent.length / period), "over"),
      chart(app, rates, { period, format: perSecond }),
    ),
    card(
      "Wait of granted requests",
      figure(duration(waited / (grants || 1)), "mean over"),
      chart(app, waits, { period, format: duration, scale, caption: "longest and mean, log scale" }),
    ),
  ];
}

// A blocker without a holder or a minimum hold is a paused pool.
const isPause = ({ holder, minHold }) => !holder && !minHold;

const blockerKey = ({ holder, lock }) => holder?.session.id ?? `hold ${lock}`;

const blockerLink = ({ holder, minHold, lock }) =>
  holder ? sessionLink(holder.session) : pastSessionLink(minHold.session, lock);

const otherHolders = ({ holderCount }) => holderCount > 1 && muted(` +${number(holderCount - 1)}`);

function blockerName(blocker) {
  if (isPause(blocker)) return badge("bad", "pause");
  if (blocker.minHold) return [badge("neutral", "minimum hold"), muted(" of "), blockerLink(blocker)];
  return [blockerLink(blocker), otherHolders(blocker), blocker.cycle && [" ", badge("bad", "cycle")]];
}

const blockerHost = (blocker) => (isPause(blocker) ? none() : host((blocker.holder ?? blocker.minHold).session));

const blockerLock = (blocker) => [
  lockLink(blocker.lock),
  hasSize(blocker) && !isPause(blocker) && [" ", sizeBadge(blocker)],
];

// Lists the locks of a blocker that holds up several queues, with the number of jobs behind each.
function blockerLocks(blocker) {
  const { shares, blocked } = blocker;
  if (!shares.length) return blockerLock(blocker);
  const items = shares.map((share) => h("li", {}, lockLink(share.lock), muted(` (${number(share.blocked)})`)));
  const rest = shares.reduce((n, share) => n - share.blocked, blocked);
  return h("ul", {}, items, rest > 0 && h("li", {}, muted(`other locks (${number(rest)})`)));
}

const pauseNote = ({ lock }) => note(lockLink(lock), " is paused. ", resumeHint(lock));

const truncationNote = () =>
  note("Too many locks are contended to examine them all, so this list is incomplete. Search for a stuck job.");

function rootsCard({ roots, rootCount, truncated }) {
  if (!roots.length && !truncated) return card("Root blockers", null, note("No session is waiting."));
  // If a root is itself waiting, the chain continues through locks that the user may not see.
  const who = (root) =>
    root.waitingFor ? [muted("Outside your prefixes, via "), blockerLink(root)] : blockerName(root);
  const unlessHidden = (cell) => {
    return (root) => (root.waitingFor ? none() : cell(root));
  };
  const heldFor = ({ holder, minHold }) => {
    if (holder) return elapsed(holder);
    return minHold ? `${duration(minHold.remaining)} more` : none();
  };
  const chain = ({ chainLength, chainStart }) => {
    const dots = Array.from({ length: Math.min(chainLength, maxChainDots) + 1 }, () => h("i", {}));
    const target = sessionHref(chainStart);
    return h("a", { class: "chain", href: target }, h("span", {}, dots), `${number(chainLength)} deep`);
  };
  // The others keep the server's order, by longest wait, so that busy locks cannot bury a hung job.
  const [biggest] = roots.toSorted((a, b) => b.blocked - a.blocked);
  const biggestFirst = [biggest, ...roots.filter((root) => root !== biggest)];
  return card(
    "Root blockers",
    rootCount > roots.length
      ? `${number(roots.length)} of ${number(rootCount)}: the most blocked jobs and the longest waits`
      : "The biggest first, then by longest wait",
    roots.length > 0 &&
      table(biggestFirst, blockerKey, [
        ["Root blocker", who],
        ["Host", unlessHidden(blockerHost)],
        ["Holds", unlessHidden(blockerLocks)],
        ["Held for", unlessHidden(heldFor), "number"],
        ["Blocks", ({ blocked }) => count(blocked, "job"), "number"],
        ["Longest wait", ({ longestWaitBehind }) => duration(longestWaitBehind), "number"],
        ["Chain", chain, "number"],
      ]),
    roots.filter(isPause).map(pauseNote),
    truncated && truncationNote(),
  );
}
