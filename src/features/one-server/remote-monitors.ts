/** MONITOR for the whole cluster. A node with such a client keeps asking the others for their lines, so they stop when it dies. */

import { priority } from '../../cluster/frame.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method, notice } from '../../cluster/rpc.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { SimpleString } from '../../commands/reply.ts';
import type { Client } from '../../dispatch/client.ts';
import type { Server } from '../../dispatch/server-state.ts';
import type { Timer } from '../../env/env.ts';
import { textOf, utf8 } from '../../util/bytes.ts';
import { wire } from '../../util/wire.ts';

export const RENEW_MS = 1_000;
const WANTED_MS = 3 * RENEW_MS;
/** A longer line is cut, because it shares its connection with the writes of clients. */
const MAX_LINE_LENGTH = 64 * 1024;

export const MONITOR_WANTED = method({
  name: 'MONITOR_WANTED',
  number: 237,
  since: 'faebcdce',
  needs: 'one-server',
  route: "monitor's node → all",
  purpose: 'ask for the lines of MONITOR, for three seconds',
  request: wire.nothing,
  answer: wire.nothing,
});

export const MONITOR_LINE = notice({
  name: 'MONITOR_LINE',
  number: 238,
  since: 'faebcdce',
  needs: 'one-server',
  route: "any → monitor's node",
  purpose: 'show a command in MONITOR',
  // On a slow link the lines must not hold up writes. Those that exceed the bus's queue are dropped.
  priority: priority.REPAIR,
  request: wire.rest,
});

export class RemoteMonitors {
  private readonly server: Server;
  private readonly peers: Peers;
  /** It may still have clients that have left MONITOR. */
  private readonly clients = new Set<Client>();
  private readonly expiries = new Map<NodeName, Timer>();

  constructor(server: Server, peers: Peers) {
    this.server = server;
    this.peers = peers;
    peers.serve(MONITOR_WANTED, (_, { from }) => {
      this.sendTo(from);
      return null;
    });
    peers.hear(MONITOR_LINE, (bytes) => {
      const line = new SimpleString(textOf(bytes));
      for (const { monitor, connection } of this.clients) if (monitor) connection.pushBehind(line);
    });
  }

  async add(client: Client): Promise<void> {
    await this.peers.askOthers(MONITOR_WANTED, null);
    if (!client.connection.isOpen) return;
    this.clients.add(client);
    this.server.monitors.add(client);
  }

  renew(): void {
    for (const client of this.clients) if (!client.monitor) this.clients.delete(client);
    if (this.clients.size > 0) void this.peers.askOthers(MONITOR_WANTED, null);
  }

  private sendTo(member: NodeName): void {
    const { expiries, peers } = this;
    const { monitors, env } = this.server;
    monitors.members.set(member, (line) => peers.tell(member, MONITOR_LINE, utf8(line.slice(0, MAX_LINE_LENGTH))));
    const expire = (): void => {
      expiries.delete(member);
      monitors.members.delete(member);
    };
    expiries.get(member)?.cancel();
    expiries.set(member, env.timers.after(WANTED_MS, expire));
  }
}
