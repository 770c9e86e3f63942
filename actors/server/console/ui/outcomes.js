// Describes how a job has ended, as its client has reported it.

import { badge, none } from "./components.js";

const verbs = new Map([
  ["OUTCOME_KIND_SUCCEEDED", "succeeded"],
  ["OUTCOME_KIND_FAILED", "failed"],
  ["OUTCOME_KIND_PANICKED", "panicked"],
  ["OUTCOME_KIND_CANCELED", "canceled"],
  ["OUTCOME_KIND_LEASE_LOST", "lost its lease"],
]);

// See ExitDrained in sequencer/pb.
const exitDrained = 1 << 16;

/** Reports whether an outcome is that of a graph's run that was drained. */
export const isDrained = ({ kind, exitCode }) => kind === "OUTCOME_KIND_FAILED" && exitCode === exitDrained;

/** Reports whether a job has reported an outcome other than success. */
export const isFailure = (outcome) => Boolean(outcome) && outcome.kind !== "OUTCOME_KIND_SUCCEEDED";

/** Returns a text such as "failed (exit code 3)". */
export function outcomeText({ kind, exitCode, signal }) {
  if (isDrained({ kind, exitCode })) return "drained";
  const verb = verbs.get(kind) ?? "ended";
  if (signal) return `${verb} (signal ${signal})`;
  return exitCode && exitCode !== exitDrained ? `${verb} (exit code ${exitCode})` : verb;
}

/** Returns the label for an outcome, or a placeholder if the job has reported none. */
export const outcomeBadge = (outcome) =>
  outcome ? badge(isFailure(outcome) ? "bad" : "good", outcomeText(outcome)) : none();
