/**
 * The id of a cluster: 16 bytes, as 32 hexadecimal digits.
 *
 * ```
 * 4 bytes "kvs1" | 12 random bytes      founded by a release whose nodes have shard ports
 * 16 random bytes                       founded by an earlier one
 * ```
 *
 * The mark is in the id because every release preserves the id. Clients of an older cluster may be behind a firewall
 * that opens only the client ports, so an upgrade must not start redirecting them to shard ports.
 */

const MARK = Buffer.from('kvs1', 'latin1').toString('hex');

/** The number of random bytes in a new id. */
export const CLUSTER_ID_RANDOM_BYTES = 12;

export function newClusterId(random: Uint8Array): string {
  return MARK + Buffer.from(random).toString('hex');
}

/** Whether the cluster was founded by a release with shard ports, so that its clients can be sent to them. */
export function hasShardPorts(clusterId: string): boolean {
  return clusterId.startsWith(MARK);
}
