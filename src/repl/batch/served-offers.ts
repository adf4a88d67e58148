/**
 * Tells the proposer of a direct batch whether a replica has taken its offer, if that replica's own answer is missing
 * (docs/design/batches.md).
 *
 * Without this, the proposer would release its claims and fence each key by itself. A fence that reached the replica would
 * adopt the write, and one that did not would discard it, so the batch could take effect in part and out of order. The
 * question goes through the other replica. That one either gets the answer or finds the replica late too, and then leaves
 * it out of the fences.
 *
 * Invariant: the answer is true only if the replica's own answer has confirmed every row. False proves nothing.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../cluster/wire.ts';
import type { Timers } from '../../env/env.ts';
import { equalVersions, type Version, versionText } from '../../keyspace/versions/version.ts';
import { wireVersion } from '../../keyspace/versions/version-codec.ts';
import { EMPTY } from '../../util/bytes.ts';

/** How many offers are remembered. */
const MAX_OFFERS = 2_048;

/** An offer that was asked about before it arrived is refused for this long, which outlasts its fences. */
const WITHDRAWN_MS = 1_000;

export const OFFER_TAKEN = method({
  name: 'OFFER_TAKEN',
  number: 45,
  tag: 12,
  since: 'next',
  needs: 'hedging',
  route: 'proposer → replica → silent replica',
  purpose: 'ask whether a replica has taken a direct batch',
  request: wire.struct({ id: wireVersion, replica: wire.u32 }),
  answer: wire.flag,
});

export interface ServedOffersDeps {
  readonly timers: Pick<Timers, 'after'>;
  readonly view: Pick<ClusterView, 'self'>;
  readonly peers: Pick<Peers, 'ask'>;
}

interface Offer {
  readonly id: Version;
  /** Undefined until the replica has answered. */
  isTaken: boolean | undefined;
  asked: ((isTaken: boolean) => void) | undefined;
}

type Confirmed = (confirmed: Uint8Array) => void;

export class ServedOffers {
  private readonly deps: ServedOffersDeps;
  private readonly offers: Offer[] = [];
  private count = 0;
  private readonly withdrawn = new Set<string>();

  constructor(deps: ServedOffersDeps) {
    this.deps = deps;
  }

  /** Serves an offer with `serve`, unless its proposer has given up on it, and remembers the answer. */
  admit(id: Version, serve: (answer: Confirmed) => void, answer: Confirmed): void {
    if (this.withdrawn.size > 0 && this.withdrawn.has(versionText(id))) {
      answer(EMPTY);
      return;
    }
    const offer: Offer = { id, isTaken: undefined, asked: undefined };
    this.offers[this.count++ % MAX_OFFERS] = offer;
    serve((confirmed) => {
      offer.isTaken = confirmed.length > 0 && !confirmed.includes(0);
      offer.asked?.(offer.isTaken);
      answer(confirmed);
    });
  }

  /** Asks the member `via` whether `replica` has taken the offer. */
  async ask(via: MemberId, replica: MemberId, id: Version): Promise<boolean> {
    return (await this.deps.peers.ask(via, OFFER_TAKEN, { id, replica }, { untilLate: true })) === true;
  }

  /** Answers OFFER_TAKEN. */
  answer(replica: MemberId, id: Version): boolean | Promise<boolean> {
    if (replica !== this.deps.view.self) return this.ask(replica, replica, id);
    const offer = this.offers.find((each) => equalVersions(each.id, id));
    if (offer !== undefined) return offer.isTaken ?? new Promise((resolve) => (offer.asked = resolve));
    this.withdrawn.add(versionText(id));
    this.deps.timers.after(WITHDRAWN_MS, () => this.withdrawn.delete(versionText(id)));
    return false;
  }
}
