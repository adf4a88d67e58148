/**
 * Shares keyspace notifications among the shards of a machine. A client at the client port cannot choose its shard, so it
 * gets the events of them all. A Redis Cluster client subscribes at every shard port, and gets each event once.
 *
 * ```
 * KEY_EVENT notice   u32 length | channel | message
 * ```
 */

import { busMethod } from '../cluster/bus-method.ts';
import { ByteReader, ByteWriter } from '../cluster/byte-cursor.ts';
import { machineOf } from '../cluster/machines.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import { topicKind } from '../run/pubsub/pubsub-topics.ts';
import type { Server } from '../run/server-state.ts';
import type { MemberCalls } from './cluster-calls.ts';

export function connectMachineEvents(
  { machine, notify, pubsub }: Server,
  keeper: TopologyKeeper,
  calls: MemberCalls,
): void {
  if (machine.shard === undefined) return;
  const findSiblings = (): string[] => {
    const members = keeper.topology?.members ?? [];
    const self = members.find(({ id }) => id === keeper.self);
    if (self === undefined) return [];
    return members
      .filter((each) => each !== self && machineOf(each) === machineOf(self))
      .map(({ identity }) => identity);
  };
  let siblings = findSiblings();
  keeper.onTopology(() => (siblings = findSiblings()));
  notify.relay = (channel, message) => {
    const payload = new ByteWriter().block(channel).raw(message).finish();
    for (const name of siblings) calls.tell(name, busMethod.KEY_EVENT, payload);
  };
  calls.hear(busMethod.KEY_EVENT, (payload) => {
    const reader = new ByteReader(payload);
    pubsub.deliver(topicKind.CHANNEL, reader.block(), reader.raw(reader.left), true);
  });
}
