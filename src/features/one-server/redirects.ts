/**
 * CLIENT TRACKING with a REDIRECT to a client of another member. The tracking stays at the reader's node.
 *
 * Invariant: a client that may have missed a message is told to forget all keys, as soon as its node answers again.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import type { InvalidKeys, RemoteRedirect } from '../../dispatch/pubsub/tracking.ts';
import type { Server } from '../../dispatch/server-state.ts';
import { copyOf } from '../../util/bytes.ts';
import { wire } from '../../util/wire.ts';

/** With an empty list it only asks whether the client is there. Without a list, all keys are invalid. */
export const REDIRECTED = method({
  name: 'REDIRECTED',
  number: 239,
  since: 'faebcdce',
  needs: 'one-server',
  route: "reader's node → node of its REDIRECT",
  purpose: 'deliver an invalidation message',
  request: wire.struct({ id: wire.u64, keys: wire.optional(wire.list(wire.block)) }),
  answer: wire.flag,
});

export class Redirects {
  private readonly peers: Peers;
  private readonly view: ClusterView;
  /** The clients that may have missed a message, by their ids. */
  private readonly lost = new Map<number, NodeName>();

  constructor({ clients, tracking }: Server, peers: Peers, view: ClusterView) {
    this.peers = peers;
    this.view = view;
    peers.serve(REDIRECTED, ({ id, keys }) => {
      const client = clients.get(id);
      if (client?.connection.isOpen !== true) return false;
      if (keys?.length !== 0) tracking.deliver(client, keys?.map((key) => copyOf(key)) ?? null);
      return true;
    });
  }

  async find(id: number): Promise<RemoteRedirect | undefined> {
    const members = this.peers.others();
    const answers = await Promise.all(members.map((each) => this.peers.ask(each, REDIRECTED, { id, keys: [] })));
    const member = members[answers.indexOf(true)];
    return member === undefined ? undefined : (keys) => this.send(member, id, keys);
  }

  repeatLost(): void {
    for (const [id, name] of this.lost) {
      const member = this.view.topology?.members.find(({ identity }) => identity === name);
      if (member !== undefined && !this.view.isHealthy(member.id)) continue;
      this.lost.delete(id);
      if (member !== undefined) void this.send(name, id, null);
    }
  }

  private async send(member: NodeName, id: number, keys: InvalidKeys): Promise<boolean> {
    const isThere = await this.peers.ask(member, REDIRECTED, { id, keys: keys ?? undefined });
    if (isThere === undefined) this.lost.set(id, member);
    return isThere === true;
  }
}
