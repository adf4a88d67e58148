/**
 * Capabilities: the named parts of the protocol that some release lacks, as in riak_core. A process announces its set
 * in the bus handshake (hello.ts), so a set is valid for one connection and never outlives the process that sent it.
 * See docs/design/capabilities.md.
 */

import { crc32c } from '@node-rs/crc32';
import { FAMILY_FEATURES } from './family-formats.ts';
import { RELEASES, type Release } from './releases.ts';

/** Each capability, with the first release that has it. The names are sent to peers, so they never change. */
const FIRST_RELEASE = {
  /** Accepts fast-path writes: repl/coordinator/fast-path.ts. */
  'fast-path': 'f7e18b6',
  /** Takes part in leases, and does not mistake a journal for an ordinary row: repl/lease/. */
  leases: 'f7e18b6',
  /** Understands the flags on requests at levels below quorum: repl/handoff/parked-writes.ts. */
  'eventual-requests': '9acbb08',
  /**
   * Serves the requests of a series in order, which 9acbb08 needs for its pipelines: repl/register/replica-codec.ts.
   */
  series: '9acbb08',
  /** Records edges and answers OUTCOME: repl/forwarding/outcomes.ts. */
  'write-outcomes': '9acbb08',
  /** Answers CLIENT_LIST: repl/replica/client-lists.ts. */
  'client-lists': '9acbb08',
  /** Answers LOST_WRITE: repl/eventual/conflicts.ts. */
  'lost-writes': '9acbb08',
  /** Refuses writes and stops expiring keys while another member follows a Redis server (REPLICAOF). */
  following: '9acbb08',
  /** Reads strings that are stored in pieces. */
  'string-pieces': '9acbb08',
  /** Reads JSON documents. */
  json: '9acbb08',
  /** Maintains secondary indexes and answers queries. */
  search: '9acbb08',
  /** Answers LOST_CENTRE, and refuses the members that the topology lists as lost: repl/topology/centre-forget.ts. */
  'lost-centres': '9acbb08',
  /** Obeys the operator's settings for rebalancing, and answers REBALANCE and SLOT_SIZES: repl/topology/. */
  steering: '9acbb08',
  /** Stores linked keys, and answers LINK: links/. */
  linked: '9acbb08',
  /** Merges sibling sets, and reads their explicit dots and the tombstones that keep their causal context. */
  'sibling-merges': '9acbb08',
  /** Answers EVICTION_STATUS and EVICT, and takes KEY_USES: features/eviction/. */
  eviction: '9acbb08',
  /** Needs no heartbeats from members that are not its neighbours, and answers IDLE: cluster/bus-idle.ts. */
  'on-demand': '9acbb08',
  /** Answers INTEREST, so that it is sent only the messages that its subscribers want: dispatch/pubsub/pubsub-routes.ts. */
  'pubsub-interest': '9acbb08',
  /** Evicts only the keys under a policy with EVICTABLE: features/eviction/evictable.ts. */
  'evictable-prefixes': '9acbb08',
  /** Answers BULK_COPY and BULK_PART: repl/moves/bulk-copy.ts. */
  'bulk-copy': '9acbb08',
  /** Places no two replicas of a slot on the shards of one machine: cluster/machines.ts. */
  machines: '9acbb08',
  /** Answers LEAVE: repl/topology/leaving.ts. */
  leaving: '53a3ffc2',
  /** Takes part in batches of pipelined commands: repl/batch/. */
  claims: '53a3ffc2',
  /** Answers EVENT_LOG and METRIC_LOG: features/history/. */
  history: '53a3ffc2',
  /** Reads the engine's formats for large stores: engine/format-switch.ts. */
  'large-store': '53a3ffc2',
  /** Keeps the keys under a policy with ORDERED in one order, and answers RANGE: features/order/. */
  'ordered-prefixes': '53a3ffc2',
  /** Runs KV.DELOLDER, and continues the deletions of KV.DELPREFIX: features/deletions/. */
  'prefix-deletion': '53a3ffc2',
  /** Records the changes of the keys under a policy with CHANGES, and answers CHANGE_LOG: features/change-feed/. */
  'change-feed': '53a3ffc2',
  /** Takes CUT, and passes it on: features/archive/. */
  archive: '53a3ffc2',
  /** It knows TEMPORARY, SKIPINITIALSCAN and Chinese in the definition of an index. */
  'index-options': '53a3ffc2',
  /** Stores search indexes as segments, and answers with tables of their values: search/index/segments/. */
  'search-segments': '53a3ffc2',
  /** Tells the members of its `preserve-downgrade`, and respects theirs: repl/topology/downgrade-holds.ts. */
  'downgrade-holds': 'c29f7863',
  /** Answers COUNT_SUMS (repl/replica/client-lists.ts), and bounds the work of a LIST without tombstones. */
  'count-sums': 'c29f7863',
  /** Answers QUORUM_READ: repl/coordinator/read-message.ts. */
  'replica-reads': 'c29f7863',
  /** Asks for and grants the renewal of a lease, and answers RETURNED: repl/repair/returning-members.ts. */
  rejoining: 'c29f7863',
  /** Answers CELLS: repl/transactions/cell-message.ts. */
  'fetched-cells': 'c29f7863',
  /** Serves batches that only read in the style `share`, and takes a MULTI in a batch: repl/batch/served-read.ts. */
  'shared-reads': 'c29f7863',
  /** The fence of a move does not wait for claims that were made under the move's joint quorum. */
  'moving-claims': 'c29f7863',
  /** Prefers a replica that stays as the coordinator of a moving slot, and lets it take a lease: cluster/staying-replicas.ts. */
  'moving-leases': 'c29f7863',
  /** Records an edge for every write, and answers PASS_STAMP, so that writes can be hedged: repl/forwarding/. */
  hedging: 'c29f7863',
  /** Answers RELAY and RELAYED, and lets a connection move to another carrier: cluster/bus-detours.ts. */
  detours: 'faebcdce',
  /** Lets other members list, watch and control its clients: features/one-server/. */
  'one-server': 'faebcdce',
  /** Reads the keyspace events of overwrites, and those with fields: routing/pipeline/batch-events.ts. */
  'field-events': 'faebcdce',
  /** Answers SENTINEL_MASTER, and gossips its `sentinel-port`: features/sentinel/. */
  'sentinel-master': 'faebcdce',
  /** Takes FOOTPRINTS: features/gathering/. */
  gathering: 'faebcdce',
  /** Answers DELTAS: repl/replica/delta-source.ts. */
  corrections: 'faebcdce',
  /** Relays commands to a leaseholder, and runs those of others: routing/relay/. */
  parcels: 'faebcdce',
  /** Places slots by the scatter width that the topology stores: cluster/scatter.ts. */
  'scatter-width': 'faebcdce',
  /** Records the changes that followers need, and runs KV.FOLLOWERREAD: migration/psync/. */
  followers: 'faebcdce',
  /** Reads lists whose positions have gaps and fractions: commands/collections/list-layout.ts. */
  'list-gaps': 'next',
  /** Answers the decision of a transaction without its writes, if it is asked to: repl/transactions/row-op-codec.ts. */
  'brief-decisions': 'next',
  /** Takes commands in the compact form, and returns their effects with their replies: routing/codecs/run-codec.ts. */
  effects: 'next',
  /** Takes the request for a part of a collection while it is reading the one before: repl/replica/copy-source.ts. */
  'copy-ahead': 'next',
  /** Answers TIME, and accepts stamps by the cluster's time: cluster/time-rounds.ts. */
  'cluster-time': 'next',
  /** Sends an early reply through another shard of the client's machine: repl/forwarding/passed-replies.ts. */
  'passed-replies': 'next',
  /** Answers a long forwarded read with a ticket, and answers ANSWER_PART: routing/long-answers.ts. */
  'long-answers': 'next',
  ...FAMILY_FEATURES,
} as const satisfies Record<string, Release>;

export type Capability = keyof typeof FIRST_RELEASE;

/** The capabilities that change what is stored, and so have a one-way switch (keyspace/rows/features.ts). */
export const FEATURES = [
  'string-pieces',
  'json',
  'search',
  'lost-centres',
  'steering',
  'linked',
  'sibling-merges',
  'evictable-prefixes',
  'machines',
  'large-store',
  'ordered-prefixes',
  'prefix-deletion',
  'change-feed',
  'index-options',
  'search-segments',
  'scatter-width',
  'followers',
  'list-gaps',
  ...(Object.keys(FAMILY_FEATURES) as (keyof typeof FAMILY_FEATURES)[]),
] as const satisfies readonly Capability[];
export type Feature = (typeof FEATURES)[number];

export function isFeature(name: string): name is Feature {
  return (FEATURES as readonly string[]).includes(name);
}

/** Returns the first of `features` that a node with these capabilities lacks. */
export function missingFeature(
  features: readonly Feature[],
  capabilities: CapabilitySet | undefined,
): Feature | undefined {
  return features.find((feature) => capabilities?.has(feature) !== true);
}

/** A peer's set may contain names that only a later release knows. */
export type CapabilitySet = ReadonlySet<string>;

export function capabilitiesOf(release: Release): CapabilitySet {
  const included = RELEASES.slice(0, RELEASES.indexOf(release) + 1);
  return new Set(Object.entries(FIRST_RELEASE).flatMap(([name, first]) => (included.includes(first) ? [name] : [])));
}

export const OWN_CAPABILITIES = capabilitiesOf('next');

/** Returns a short name for a set, which fits into a member's gossiped description. */
export function digestOf(capabilities: CapabilitySet): string {
  return crc32c([...capabilities].sort().join()).toString(16);
}

export const OWN_DIGEST = digestOf(OWN_CAPABILITIES);
