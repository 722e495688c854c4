// Describes the primary, the ordered databases and their voters.

import { DATABASES } from "./names.js";
import { list, nodeName } from "./words.js";

/** Returns sentences about this node's ordered databases, or `null` if it has none. */
export function orderedDatabases(cluster) {
  const { facts } = cluster.self;
  if (!facts.ordered.databases.length) return null;
  const group = bestInformedGroup(cluster);
  const sentences = [settingsSentence(facts.ordered), primarySentence(facts)];
  if (group) sentences.push(`Voters in term ${group.term}: ${namesOf(group.voters)}.`);
  if (group?.learners.length) sentences.push(`Not voting yet: ${namesOf(group.learners)}.`);
  return sentences.join(" ");
}

/** Without ordered databases, the role matters only to Sentinel clients. */
export const isPrimary = (node) => node.fresh && node.facts.ordered.databases.length > 0 && node.facts.primary === node.node;

function settingsSentence({ databases, majority }) {
  const numbers = list(databases.map(String), DATABASES.length);
  const subject = databases.length === DATABASES.length ? "All databases are"
    : databases.length === 1 ? `Database ${numbers} is` : `Databases ${numbers} are`;
  return `${subject} ordered (writes ${majority ? "require a" : "don't require a"} quorum).`;
}

const namesOf = (ids) => list(ids.map((id) => nodeName(id)), 12);

function primarySentence({ primary, ordered: { group } }) {
  if (group.standing === "unordered") return "The writes are not ordered yet.";
  if (group.standing === "alone") return "This node runs all Redis writes.";
  const id = group.primary ?? primary;
  if (id === null) return "There is no primary at the moment.";
  return group.standing === "apart" ? `This side writes without a quorum, at ${nodeName(id)}, and its writes merge later.` : `The primary is ${nodeName(id)}.`;
}

/** Returns the group as its primary reports it, or else as the member that is nearest to that. */
function bestInformedGroup(cluster) {
  const members = cluster.nodes.filter((node) => node.fresh && node.facts.ordered.group?.voters.length).map((node) => {
    const { group } = node.facts.ordered;
    return { group, isLed: group.standing === "led", leads: group.primary === node.node };
  });
  return members.sort((a, b) => b.isLed - a.isLed || b.group.term - a.group.term || b.leads - a.leads)[0]?.group;
}
