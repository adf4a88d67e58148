/** Under `emulate-standalone`, lets a client list, watch and control the clients and settings of all members. */

import { runForShard } from '../../admin/every-shard.ts';
import { MAX_CARRIED_BYTES } from '../../cluster/frame.ts';
import { machineOf } from '../../cluster/machines.ts';
import { method } from '../../cluster/rpc.ts';
import { CommandError } from '../../commands/errors.ts';
import { ONE_SERVER } from '../../dispatch/emulation.ts';
import type { ShardReply } from '../../dispatch/machine.ts';
import { defineClusterModule } from '../../kernel/module.ts';
import { wire } from '../../util/wire.ts';
import { Redirects, REDIRECTED } from './redirects.ts';
import { MONITOR_LINE, MONITOR_WANTED, RemoteMonitors, RENEW_MS } from './remote-monitors.ts';
import { SharedSettings } from './shared-settings.ts';

const SERVER_COMMAND = method({
  name: 'SERVER_COMMAND',
  number: 236,
  since: 'faebcdce',
  needs: 'one-server',
  route: "client's node → other machines",
  purpose: 'run a command about clients, such as CLIENT KILL',
  timeoutMs: 2_000,
  request: wire.list(wire.block),
  answer: wire.json<ShardReply>(),
});

const SILENT: ShardReply = { kind: 'error', text: 'ERR the command has run, but a node has not confirmed it' };
const TOO_LONG = 'ERR the reply of another node exceeds 32 MiB; ask for fewer clients, with TYPE or ID';

export const oneServerModule = defineClusterModule({
  name: 'one-server',
  methods: [SERVER_COMMAND, MONITOR_WANTED, MONITOR_LINE, REDIRECTED],
  create({ env, config, server, dispatcher, hooks, peers, keeper }) {
    const monitors = new RemoteMonitors(server, peers);
    const redirects = new Redirects(server, peers, keeper);
    const settings = new SharedSettings(server);
    let hasStarted = false;
    config.follow('emulate-standalone', (isOn) => {
      if (!isOn || hasStarted) return;
      hasStarted = true;
      settings.follow();
      env.jobs.every({ name: 'one-server', intervalMs: RENEW_MS }, () => {
        monitors.renew();
        redirects.repeatLost();
      });
    });
    peers.serve(SERVER_COMMAND, async (words): Promise<ShardReply> => {
      const reply = await runForShard(server, dispatcher, words);
      return JSON.stringify(reply).length > MAX_CARRIED_BYTES ? { kind: 'error', text: TOO_LONG } : reply;
    });
    hooks.provide(ONE_SERVER, {
      async runOnOthers(words) {
        const members = keeper.topology?.members ?? [];
        const self = members.find(({ id }) => id === keeper.self);
        const others = members
          .filter((each) => self !== undefined && machineOf(each) !== machineOf(self))
          .filter(({ id }) => keeper.isHealthy(id) && keeper.supports(id, 'one-server'));
        const replies = await Promise.all(others.map(({ id }) => peers.ask(id, SERVER_COMMAND, words)));
        // A list without the clients of a healthy node would look complete.
        if (replies.some((reply) => reply?.kind === 'error' && reply.text === TOO_LONG))
          throw new CommandError(TOO_LONG);
        return replies.map((reply) => reply ?? SILENT);
      },
      shareSettings: (given) => settings.share(given),
      monitor: (client) => monitors.add(client),
      findRedirect: (id) => redirects.find(id),
    });
    return {};
  },
});
