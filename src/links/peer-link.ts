/** This node's side of the link to one peer: the connection, the sender and the comparison. */

import type { CentreId } from '../keyspace/rows/centre.ts';
import { Comparison } from './comparison.ts';
import type { LinkDeps } from './link-deps.ts';
import type { LinkShare } from './node-requests.ts';
import { PeerConnection } from './peer-connection.ts';
import { Sender } from './sender.ts';

export class PeerLink {
  readonly connection: PeerConnection;
  readonly sender: Sender;
  readonly comparison: Comparison;
  private readonly peer: CentreId;
  private readonly deps: LinkDeps;

  constructor(deps: LinkDeps, peer: CentreId) {
    this.peer = peer;
    this.deps = deps;
    this.connection = new PeerConnection(deps, peer, () => this.sender.check());
    this.sender = new Sender(deps, peer, this.connection);
    this.comparison = new Comparison(deps, peer, this.connection);
    this.connection.start();
  }

  share(received: { readonly rows: number; readonly conflicts: number } | undefined): LinkShare {
    const { connection, sender, comparison } = this;
    return {
      peer: this.peer,
      state: connection.state,
      error: connection.failure?.reason ?? sender.refusal ?? '',
      figures: {
        unsentKeys: sender.unsentRows,
        lagMs: sender.lagMs,
        sentKeys: sender.sentRows,
        receivedKeys: received?.rows ?? 0,
        conflicts: received?.conflicts ?? 0,
        rttMs: Math.round(connection.rttMs),
        comparing: Number(comparison.isPending || !this.deps.unsent.isCounted),
      },
    };
  }
}
