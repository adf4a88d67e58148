/**
 * Shares keyspace notifications among the shards of a machine. A client at the client port cannot choose its shard, so
 * it gets the events of them all. A Redis Cluster client subscribes at every shard port, and gets each event once.
 */

import { machineOf } from '../../cluster/machines.ts';
import { notice } from '../../cluster/rpc.ts';
import { wire } from '../../cluster/wire.ts';
import { defineClusterModule } from '../../kernel/module.ts';
import { topicKind } from '../../run/pubsub/pubsub-topics.ts';

export const KEY_EVENT = notice({
  name: 'KEY_EVENT',
  number: 148,
  since: '9acbb08',
  needs: 'machines',
  route: 'shard → the other shards of its machine',
  purpose: 'pass a keyspace notification on',
  request: wire.struct({ channel: wire.block, message: wire.rest }),
});

export const machineEventsModule = defineClusterModule({
  name: 'machine-events',
  methods: [KEY_EVENT],
  create({ server, peers, keeper }) {
    const { machine, notify, pubsub } = server;
    peers.hear(KEY_EVENT, ({ channel, message }) => void pubsub.deliver(topicKind.CHANNEL, channel, message, true));
    if (machine.shard === undefined) return {};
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
    notify.relay.listen((channel, message) => {
      for (const name of siblings) peers.tell(name, KEY_EVENT, { channel, message });
    });
    return {};
  },
});
