/**
 * Shares keyspace notifications among the shards of a machine. A client at the client port cannot choose its shard, so
 * it gets the events of them all. A Redis Cluster client subscribes at every shard port, and gets each event once.
 * Under `emulate-standalone`, a node shares its events with all members.
 */

import { machineOf } from '../cluster/machines.ts';
import { notice } from '../cluster/rpc.ts';
import { wire } from '../util/wire.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { topicKind } from '../dispatch/pubsub/pubsub-topics.ts';

export const KEY_EVENT = notice({
  name: 'KEY_EVENT',
  number: 148,
  since: '9acbb08',
  needs: 'machines',
  route: 'node → the other shards of its machine, or all members',
  purpose: 'pass a keyspace notification on',
  request: wire.struct({ channel: wire.block, message: wire.rest }),
});

export const machineEventsModule = defineClusterModule({
  name: 'machine-events',
  methods: [KEY_EVENT],
  create({ config, server, peers, keeper }) {
    const { notify, pubsub } = server;
    peers.hear(KEY_EVENT, ({ channel, message }) => void pubsub.deliver(topicKind.CHANNEL, channel, message, true));
    let receivers: string[] = [];
    const follow = (): void => {
      const members = keeper.topology?.members ?? [];
      const self = members.find(({ id }) => id === keeper.self);
      const isForAll = config.get('emulate-standalone');
      receivers = members
        .filter((each) => self !== undefined && each !== self && (isForAll || machineOf(each) === machineOf(self)))
        .map(({ identity }) => identity);
      // Commands collect their events as soon as the relay has a listener.
      if (receivers.length === 0 || notify.relay.isHeard) return;
      notify.relay.listen((channel, message) => {
        for (const name of receivers) peers.tell(name, KEY_EVENT, { channel, message });
      });
    };
    config.follow('emulate-standalone', follow);
    keeper.onTopology(follow);
    return {};
  },
});
