// Shows the health of the cluster and the role of each member, from a GetClusterStatus response.

import { h } from "../dom.js";
import { number, timeOfDay } from "../format.js";
import { badge, card, muted, note } from "./components.js";
import { name } from "./names.js";

// A busy follower is always a few entries behind.
const maxHealthyLag = 1000;

/** Summarizes a ClusterStatus as {tone, text}. */
export function clusterHealth({ leader, members, notAdded }) {
  if (!leader) return { tone: "bad", text: "No leader" };
  const isImpaired = (member) => member.error || member.problem || !member.voter || member.lag > maxHealthyLag;
  const degraded = members.some(isImpaired) || notAdded.length > 0;
  return degraded ? { tone: "waiting", text: "Degraded" } : { tone: "good", text: "Healthy" };
}

/** Returns the card with the members and the leader. See app.cluster for the argument. */
export function clusterCard(cluster) {
  if (cluster === undefined) return card("Cluster", null, note("Waiting for the cluster’s status."));
  if (cluster === null) {
    return card(
      "Cluster",
      badge("neutral", "In memory"),
      note("This is a single server without a journal. A restart ends all sessions and forgets which jobs have run."),
    );
  }
  const { tone, text } = clusterHealth(cluster);
  const rows = [
    cluster.members.map((member) => memberRow(member, memberRole(member, cluster))),
    cluster.notAdded.map((server) => memberRow(server, { tone: "bad", text: "Never added" })),
  ];
  return card("Cluster", badge(tone, text), h("ul", { class: "members" }, rows), cluster.notAdded.map(howToAdd));
}

const memberRow = (member, role) =>
  h(
    "li",
    { key: member.name, title: member.error || member.problem || undefined },
    h("span", { class: `dot ${role.tone}` }),
    h("strong", {}, name(member.name)),
    muted(member.address),
    h("span", { class: "role" }, role.text),
  );

const howToAdd = (server) =>
  note(
    [name(server.name), " is configured, but is not a member. Start it and run "],
    [h("code", {}, "lkactor cluster add ", name(server.name), " ", server.address), "."],
  );

function memberRole(member, { leader, leaderSince }) {
  if (member.error) return { tone: "bad", text: "Unreachable" };
  if (member.problem) return { tone: "bad", text: "Not serving" };
  if (member.name === leader) {
    if (!leaderSince) return { tone: "good", text: "Leader" };
    return { tone: "good", text: `Leader since ${timeOfDay(leaderSince)}` };
  }
  if (member.lag > maxHealthyLag) return { tone: "waiting", text: `${number(Number(member.lag))} entries behind` };
  return member.voter ? { tone: "good", text: "Follower" } : { tone: "waiting", text: "Catching up" };
}
