/**
 * The id of a cluster: 16 bytes, as 32 hexadecimal digits.
 *
 * ```
 * 8 bytes "kvs1sets" | 8 random bytes   founded by a release that limits the scatter width
 * 4 bytes "kvs1" | 12 random bytes      founded by an earlier one whose nodes have shard ports
 * 16 random bytes                       founded by a still earlier one
 * ```
 *
 * If the founder had no keys, the last 4 random bytes are the first of its identity (repl/topology/founding-core.ts).
 *
 * The marks are in the id because every release preserves the id. Clients of an older cluster may be behind a firewall
 * that opens only the client ports, so an upgrade must not start redirecting them to shard ports. Nor may an
 * upgrade move data, so only a new cluster gets few replica sets by default.
 */

const MARK = Buffer.from('kvs1', 'latin1').toString('hex');
const SETS_MARK = MARK + Buffer.from('sets', 'latin1').toString('hex');
const ID_DIGITS = 32;
const FOUNDER_DIGITS = 8;

/** The most random bytes that a new id takes. */
export const CLUSTER_ID_RANDOM_BYTES = 12;

/** `emptyFounder`: the identity of the founder, if it has no keys. */
export function newClusterId(random: Uint8Array, emptyFounder = ''): string {
  const end = emptyFounder.slice(0, FOUNDER_DIGITS);
  return (SETS_MARK + Buffer.from(random).toString('hex')).slice(0, ID_DIGITS - end.length) + end;
}

/** Whether the node with this identity has founded the cluster, and had no keys then. */
export function isFoundedEmptyBy(clusterId: string, identity: string): boolean {
  return clusterId.endsWith(identity.slice(0, FOUNDER_DIGITS));
}

/** Whether the cluster was founded by a release with shard ports, so that its clients can be sent to them. */
export function hasShardPorts(clusterId: string): boolean {
  return clusterId.startsWith(MARK);
}

export function isFoundedNarrow(clusterId: string): boolean {
  return clusterId.startsWith(SETS_MARK);
}
