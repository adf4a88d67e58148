/** The findings of `kvorum status` about slots: whether they are served, how many copies they have, and their moves. */

import { counted } from '../tool.ts';
import { cli, connectAdvice, type Finding, notice, problem } from './finding.ts';
import { type ClusterFacts, copiesIn, isThere, numberIn, plannedCopiesIn } from './node-facts.ts';

/** A majority of fewer copies than this is all of them. */
const TOLERANT_COPIES = 3;

/** Returns `1 slot has` or `2 slots have`. */
function slotsThat(count: number, singular: string, plural: string): string {
  return `${counted(count, 'slot')} ${count === 1 ? singular : plural}`;
}

export function ofUnservedSlots({ cluster, nodes }: ClusterFacts): Finding[] {
  const unserved = numberIn(cluster, 'cluster_slots_fail');
  if (unserved === 0) return [];
  const missing = nodes.filter((node) => !isThere(node));
  const cause = nodes.some(({ member }) => member?.isRecovering) ? 'unreachable or recovering' : 'unreachable';
  let remedy = 'start the missing nodes';
  if (missing.length === 0) remedy = 'wait until the nodes have recovered, and do not stop any';
  else if (missing.every(({ contact }) => contact !== 'absent' && contact !== 'replaced')) {
    remedy = 'the missing nodes are running, so do not restart them; see what is said about each';
  }
  return [problem(`${counted(unserved, 'slot')} cannot be written: a majority of their replicas is ${cause}`, remedy)];
}

export function ofMoves(facts: ClusterFacts): Finding[] {
  const { cluster, nodes } = facts;
  const short = numberIn(cluster, 'cluster_slots_short_of_replicas');
  const moving = numberIn(cluster, 'cluster_slots_moving');
  const areAllThere = nodes.every(isThere);
  if (numberIn(cluster, 'cluster_rebalance_paused') > 0) {
    const waiting = moving > 0 ? ` with ${counted(moving, 'slot')} left to move` : '';
    const lacking = short > 0 ? `, and ${slotsThat(short, 'lacks', 'lack')} copies` : '';
    const remedy = 'run KV.REBALANCE RESUME to let slots move again';
    return [(short > 0 ? problem : notice)(`rebalancing is paused${waiting}${lacking}`, remedy)];
  }
  if (moving > 0) {
    const until = short > 0 && areAllThere ? `; until then ${short} have fewer copies than they should` : '';
    const remedy = areAllThere ? 'wait' : 'moves that need a missing node wait until it is back or removed';
    return [notice(`${slotsThat(moving, 'is', 'are')} moving to other nodes${until}`, remedy)];
  }
  if (short === 0 || !areAllThere) return [];
  return [
    problem(
      `${slotsThat(short, 'has', 'have')} fewer copies than the ${plannedCopiesIn(facts)} they should have`,
      'add nodes, and do not stop any until then',
    ),
  ];
}

/** Each node is judged by its own view, which may be worse than that of the node that was asked. */
export function ofNotServing({ cluster, nodes }: ClusterFacts): Finding[] {
  if (numberIn(cluster, 'cluster_slots_fail') > 0) return [];
  return nodes
    .filter(({ clusterState }) => clusterState === 'fail')
    .map(({ address, member, info }) =>
      member === undefined
        ? problem(
            `${address} has not joined its cluster, and refuses all keys`,
            connectAdvice(info) ??
              'its log says why; check that join names a member, that its bus port is open, and that cluster-secret is the same',
          )
        : problem(
            `${address} does not serve every slot: it reports cluster_state:fail`,
            connectAdvice(info) ??
              `${cli(address)} KV.MEMBERS shows which nodes it cannot reach, and its log says more`,
          ),
    );
}

/** A cluster that is too small or configured so, whether or not a node is missing. */
export function ofFewCopies(facts: ClusterFacts): Finding[] {
  const { cluster, nodes } = facts;
  const unit = nodes.some(({ member }) => member?.machine !== undefined) ? 'machine' : 'node';
  const wanted = numberIn(cluster, 'cluster_replicas');
  const copies = plannedCopiesIn(facts);
  if (copiesIn(cluster) === 0 || copies >= Math.max(wanted, TOLERANT_COPIES)) return [];
  const isShort = numberIn(cluster, 'cluster_slots_short_of_replicas') > 0;
  const instead = copies < wanted ? ` instead of ${wanted}` : '';
  const risk = copies < TOLERANT_COPIES ? `: the loss of any one ${unit} makes keys unavailable` : '';
  return [
    notice(
      `each key has ${isShort ? 'at most' : 'only'} ${copies === 1 ? '1 copy' : `${copies} copies`}${instead}${risk}`,
      copies < wanted
        ? `add ${counted(wanted - copies, `more ${unit}`)}`
        : `kvorum cluster set --replicas ${TOLERANT_COPIES} on at least ${counted(TOLERANT_COPIES, unit)} survives that`,
    ),
  ];
}

/** What the loss of nodes means for the keys; the nodes themselves are named before. */
export function ofLostCopies(facts: ClusterFacts): Finding[] {
  const short = numberIn(facts.cluster, 'cluster_slots_short_of_replicas');
  if (short === 0 || facts.nodes.every(isThere)) return [];
  return [
    problem(
      `${slotsThat(short, 'has', 'have')} fewer live copies than the ${plannedCopiesIn(facts)} they should have`,
      'do not stop further nodes until they have them again',
    ),
  ];
}

/** Slots can be served while the few nodes that vote on the topology have lost their majority. */
export function ofVoters({ cluster }: ClusterFacts): Finding[] {
  const voters = numberIn(cluster, 'cluster_voters');
  const inReach = numberIn(cluster, 'cluster_voters_in_reach');
  if (voters === 0 || 2 * inReach > voters || numberIn(cluster, 'cluster_slots_fail') > 0) return [];
  return [
    problem(
      `nodes cannot be added, removed or replaced: only ${inReach} of the ${voters} voters are reachable`,
      'start the missing nodes; KV.MEMBERS shows which of them vote',
    ),
  ];
}
