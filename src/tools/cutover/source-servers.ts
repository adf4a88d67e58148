/** Finds the servers that take the writes of a source: the masters of Redis or Valkey, or all members of Kvorum. */

import type { Network } from '../../env/env.ts';
import type { ClusterShard } from '../../migration/follow/source-shards.ts';
import { RemoteError, type ServerAddress } from '../../migration/remote-server.ts';
import { addressIn } from '../address.ts';
import { type Answer, ServerClient } from '../ask-server.ts';
import { fieldsIn, type Member, membersIn } from '../status/node-facts.ts';

export interface SourceServer extends ClusterShard {
  /** Set for a member of a cluster of Kvorum, as the node that was asked sees it. */
  readonly member?: Member;
}

/** Every node and shard of Kvorum takes writes of any key. Returns undefined if the server does not say it is Kvorum. */
export async function kvorumServersOf(network: Network, source: ServerAddress): Promise<SourceServer[] | undefined> {
  const client = await ServerClient.connect(network, { ...source, tls: source.tls });
  try {
    await client.login(source);
    const info = fieldsIn(await client.call('INFO', 'default', 'shard').catch(whenRefused));
    if (!info.has('kvorum_version')) return undefined;
    const has = (): boolean => true;
    if (info.get('cluster_enabled') !== '1') return [{ host: source.host, port: source.port, has }];
    const members = membersIn(await client.call('KV.MEMBERS'), source.tls !== undefined);
    if (members.length === 0) throw new Error('the source has not joined its cluster');
    return members.map((member) => ({ ...addressIn(member.address), has, member }));
  } finally {
    client.close();
  }
}

/** Before Redis 7, INFO takes only one section. */
function whenRefused(error: unknown): Answer {
  if (error instanceof RemoteError) return '';
  throw error;
}
