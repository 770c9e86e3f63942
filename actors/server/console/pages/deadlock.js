// The page of one deadlock: its cycle, and why the victim was chosen.

import { call, redacted, seesCluster } from "../api.js";
import { h } from "../dom.js";
import { number } from "../format.js";
import { href } from "../route.js";
import { badge, card, columns, heading, muted, none, note, table } from "../ui/components.js";
import { graph, lockNode, sessionNode } from "../ui/graph.js";
import { awaitedLink, lockLink, lockList, sessionLink, sessionOnHost } from "../ui/names.js";
import { resizeAction, resizer } from "../ui/pools.js";
import { when } from "../ui/problems.js";
import { fullPage } from "../ui/states.js";

export const section = "problems";

export const forms = { revision: /^\d{1,18}$/ };

export const title = () => "Deadlock";

export async function load({ revision }) {
  const { deadlocks } = await call("ListProblems", { maxRevision: revision, pageSize: 1 });
  return deadlocks.find((event) => event.revision === revision);
}

export function view(app, event) {
  if (!event) {
    const text = h("p", {}, "The server keeps only the latest deadlocks. Its log and history files have older ones.");
    return fullPage("cycle", "This deadlock is not available", text);
  }
  return [
    heading("Deadlock", { parent: { text: "Problems", href: href("problems") }, status: muted(when(event)) }),
    columns(cycleCard(event), explanation(app, event)),
  ];
}

// The cycle normally starts at the victim and leads back to it. However, the server truncates long
// cycles, and if one request has many victims, the later ones have none.
function cycleCard({ session: victim, cycle }) {
  if (cycle.length === 0) {
    return card("Cycle", null, note("One request caused many victims, and only the first ones have their cycle."));
  }
  const closed = cycle.at(-1).blocker.id === cycle[0].waiter.id && cycle[0].waiter.id !== "";
  return card(
    "Cycle",
    null,
    cycleGraph(victim, cycle, closed),
    cycle.filter(({ stuckHolders }) => stuckHolders > 0).map(semaphoreNote),
    !closed && note("This is only a part of the cycle."),
  );
}

const semaphoreNote = ({ lock, stuckHolders }) =>
  note([lockLink(lock), ` is a semaphore, but ${number(stuckHolders)} of its holders were deadlocked.`]);

// A redacted edge hides its waiter, but the edge before it may name that session.
function waiterAt(cycle, i) {
  const { waiter } = cycle[i];
  if (waiter.id || i === 0) return waiter;
  return cycle[i - 1].blocker;
}

function cycleGraph(victim, cycle, closed) {
  const node = (session) => {
    const detail = session.id && `age #${session.age}`;
    const style = session.id === victim.id ? { tone: "root", tag: "Victim" } : {};
    return sessionNode(session, { via: "held by", detail, ...style });
  };
  const steps = cycle.flatMap((edge, i) => [node(waiterAt(cycle, i)), lockNode(edge.lock, !edge.waiter.id)]);
  if (!closed) steps.push(node(cycle.at(-1).blocker));
  const edges = steps.slice(1).map((_, i) => [i, i + 1]);
  return graph("Cycle", new Map(steps.entries()), edges, { loop: closed });
}

const paragraph = (...text) => h("p", { class: "prose" }, text);

// The server reports what closed a deadlock only if that was a resize. It redacts a pool that the
// user may not see.
function resizeCard(app, { lock, size, user }) {
  const isHidden = lock === redacted && !seesCluster(app.user);
  const action = isHidden ? " resized a pool outside your prefixes" : resizeAction(lock, size);
  return card(
    "Caused by a resize",
    null,
    paragraph(resizer(user), action, ". The pool's waiters then depended on holders that were waiting for them."),
  );
}

function explanation(app, { session: victim, lock, locks, cycle, closedBy }) {
  const waiters = cycle.map((_, i) => waiterAt(cycle, i));
  const members = new Map([victim, ...waiters].map((session) => [session.id, session]));
  members.delete("");
  const youngestFirst = [...members.values()].sort((a, b) => b.age - a.age);
  return [
    closedBy && resizeCard(app, closedBy),
    card(
      "Why this victim",
      null,
      paragraph(
        h("strong", {}, sessionOnHost(victim)),
        " was the youngest session on the cycle. Sessions are numbered as they open, and the highest age is aborted.",
      ),
      table(youngestFirst, (session) => session.id, [
        ["Session", sessionLink],
        ["Outcome", ({ id }) => (id === victim.id ? badge("bad", "aborted") : none()), "fit"],
        ["Age", ({ age }) => `#${age}`, "number"],
      ]),
    ),
    card(
      "What happened next",
      null,
      paragraph(
        "Its request for ",
        awaitedLink(app.user, lock),
        " was withdrawn, which broke the cycle, and its leases were revoked",
        locks.length > 0 && [": ", lockList(locks)],
        ".",
      ),
      paragraph("Jobs that acquire their locks in name order never deadlock."),
    ),
  ];
}
