/**
 * Which centres belong together, as pure functions on a centre's record. Every centre is linked with every other one,
 * because a merged change is not passed on. So centres tell each other about their peers and about the centres that
 * they have forgotten. Both sets only grow, and a forgotten centre is never a peer again.
 */

import { isOnlyAdditive, type Policy } from '../schema/policy.ts';
import type { CentreId } from '../keyspace/rows/centre.ts';
import { actorsClash } from '../keyspace/versions/version.ts';
import { type CentreRecord, idText, NO_BEAT, type Peer, peerOf, withPeer } from './centre-record.ts';
import { nextGeneration, withoutFloor } from './floor-core.ts';
import type { Greeting } from './messages.ts';

/** Every change is marked for each peer, and sent to each. */
const MAX_PEERS = 15;

const START_EMPTY = 'start it with an empty dir, and link it again';

/** Describes the policies that decide which keys are linked. Linked centres must have the same text. */
export function linkedPolicies(policies: readonly Policy[]): string {
  const linked = policies.filter(({ conflict }) => conflict === 'crdt' || conflict === 'siblings');
  // A longer prefix takes its keys out of a linked one.
  const relevant = policies.filter(
    (policy) => !isOnlyAdditive(policy) && linked.some((each) => policy.prefix.startsWith(each.prefix)),
  );
  const texts = relevant.map(({ prefix, conflict = 'register' }) => `${JSON.stringify(prefix)} ${conflict}`);
  return texts.toSorted().join(', ');
}

/** Returns why this centre must not exchange rows with the other one, or undefined. The other one judges alike. */
export function objection(own: Greeting, other: Greeting): string | undefined {
  const [here, there] = [own.record, other.record];
  if (there.id === here.id) return 'the other centre is this one, or a copy of its data';
  if (here.forgotten.includes(there.id)) return `the other centre was forgotten here; ${START_EMPTY}`;
  if (there.forgotten.includes(here.id)) return `the other centre has forgotten this one; ${START_EMPTY}`;
  if (there.isRestored) return `the other centre was restored from an older copy; forget it, ${START_EMPTY}`;
  if (here.isRestored) return `this centre was restored from an older copy; ${START_EMPTY}`;
  if (own.nodes.some((node) => other.nodes.some((each) => actorsClash(node, each)))) {
    return 'a node of the other centre has the identity of a node of this one; its dir may be a copy';
  }
  if (own.hasSwapped || other.hasSwapped) return 'SWAPDB has exchanged databases in one of the centres; swap them back';
  if (own.isFollowing || other.isFollowing) {
    return `${own.isFollowing ? 'this' : 'the other'} centre follows a source; run REPLICAOF NO ONE there first`;
  }
  if (own.policies !== other.policies) {
    const [ours, theirs] = [own, other].map(({ policies }) => policies || 'none');
    return `the policies of linked keys differ: this centre has ${ours}, and the other one has ${theirs}`;
  }
  return objectionToNewPeer(here, there) ?? objectionToNewPeer(there, here);
}

function objectionToNewPeer(record: CentreRecord, other: CentreRecord): string | undefined {
  if (peerOf(record, other.id) !== undefined) return undefined;
  if (other.peers.some(({ id }) => record.forgotten.includes(id))) {
    return 'one of the centres is linked with a centre that the other has forgotten';
  }
  const isRelated = other.peers.some(({ id }) => id === record.id || peerOf(record, id) !== undefined);
  // Each group has a floor of its own, which says nothing about the cuts of the other group.
  if (!isRelated && record.peers.length > 0 && other.peers.length > 0) {
    return 'both centres are already linked with others; only a centre without links can join';
  }
  return record.peers.length < MAX_PEERS ? undefined : `at most ${MAX_PEERS + 1} centres can be linked`;
}

/**
 * Adopts the other centre and the centres that it has forgotten, and its peers once this centre is among them.
 * Requires: there is no objection.
 */
export function meet(record: CentreRecord, other: CentreRecord): CentreRecord {
  let next = adopt(record, { id: other.id, name: other.name, learned: [] });
  for (const id of other.forgotten) next = forget(next, id);
  // Until the other centre has adopted this one, it may forget a peer and then refuse all who are linked with that peer.
  // This centre could then not hear of the forgetting, and would be refused for ever.
  if (peerOf(other, record.id) === undefined) return next;
  for (const peer of other.peers) next = adopt(next, peer);
  return next;
}

function adopt(record: CentreRecord, { id, name, learned }: Pick<Peer, 'id' | 'name' | 'learned'>): CentreRecord {
  if (id === record.id || record.forgotten.includes(id)) return record;
  const known = peerOf(record, id);
  if (known !== undefined) {
    const hasNoAddress = known.given.length + known.learned.length === 0;
    return hasNoAddress && learned.length > 0 ? withPeer(record, id, { learned }) : record;
  }
  const isTaken = record.peers.some((peer) => peer.name === name);
  const unique = isTaken ? `${name}-${idText(id)}` : name;
  const peer = { id, name: unique, given: [], learned, isPaused: false, isReady: false, seen: NO_BEAT };
  const base = record.peers.length === 0 ? withoutFloor(record) : record;
  return nextGeneration({ ...base, peers: [...record.peers, peer] });
}

export function forget(record: CentreRecord, id: CentreId): CentreRecord {
  if (record.forgotten.includes(id)) return record;
  const peers = record.peers.filter((peer) => peer.id !== id);
  // A restored centre that has forgotten all its peers is the only copy of its data, and may fill new centres.
  const isStillRestored = record.isRestored && peers.length > 0;
  return nextGeneration({ ...record, peers, forgotten: [...record.forgotten, id], isRestored: isStillRestored });
}
