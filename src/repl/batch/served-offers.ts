/**
 * Makes a direct batch take effect as a whole or not at all, if one replica has refused its offer and the other is silent
 * (docs/design/batches.md).
 *
 * The proposer fences each key by itself. A write that heard from the silent replica could adopt the batch's state of one
 * key, while a fence discards that of another. So the proposer first asks the replica that has refused:
 *
 * ```
 * taken     the silent replica has said so; the proposer commits
 * refused   it has refused the offer, or will; nothing can be adopted
 * silent    both nodes stop reading from it until the fences have discarded all writes
 * ```
 *
 * Invariants:
 * - The answer is `taken` only if the replica's own answer has confirmed every row. Safety needs nothing else.
 * - A replica reports that it has taken an offer ahead of any message that reveals one of its writes.
 */

import type { Bus } from '../../cluster/bus.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method, notice } from '../../cluster/rpc.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { wire } from '../../util/wire.ts';
import type { Timers } from '../../env/env.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version, versionText } from '../../keyspace/versions/version.ts';
import { wireVersion } from '../../keyspace/versions/version-codec.ts';
import { EMPTY } from '../../util/bytes.ts';
import { memberWithActor } from '../register/actors.ts';
import type { ClaimRequest } from './batch-message.ts';

/** How many offers are remembered. */
const MAX_OFFERS = 4_096;

/** The fences of a batch take less than this time, plus so many round trips to the farthest centre. */
const FENCES_MS = 1_000;
const FENCES_ROUND_TRIPS = 10;

const REFUSED = 0;
const TAKEN = 1;
const SILENT = 2;

export const OFFER_TAKEN = method({
  name: 'OFFER_TAKEN',
  number: 45,
  tag: 12,
  since: 'c29f7863',
  needs: 'hedging',
  route: 'proposer → replica → silent replica',
  purpose: 'ask whether a replica has taken a direct batch',
  request: wire.struct({ id: wireVersion, replica: wire.u32 }),
  answer: wire.u8,
});

export const OFFERS_STORED = notice({
  name: 'OFFERS_STORED',
  number: 181,
  since: 'c29f7863',
  needs: 'hedging',
  route: 'replica → the other replica',
  purpose: 'name the direct batches whose writes the following messages may reveal',
  request: wire.repeated(wireVersion),
});

export const OFFER_SETTLED = notice({
  name: 'OFFER_SETTLED',
  number: 182,
  since: 'c29f7863',
  needs: 'hedging',
  route: 'proposer → replica',
  purpose: 'read from the silent replica of a direct batch again',
  request: wireVersion,
});

export interface ServedOffersDeps {
  readonly timers: Pick<Timers, 'after'>;
  readonly view: Pick<ClusterView, 'self' | 'topology' | 'replicas' | 'nameOf' | 'remoteRttMs'>;
  readonly peers: Pick<Peers, 'self' | 'ask' | 'tell'>;
  readonly bus: Pick<Bus, 'addPreface' | 'suspendInput'>;
}

interface Offer {
  readonly id: Version;
  readonly replica: NodeName;
  /** Undefined until the replica has answered. */
  isTaken: boolean | undefined;
  asked: (() => void) | undefined;
}

type Confirmed = (confirmed: Uint8Array) => void;

export class ServedOffers {
  private readonly deps: ServedOffersDeps;
  private readonly offers: Offer[] = [];
  private count = 0;
  private readonly withdrawn = new Set<string>();
  /** The batches in doubt, each with what resumes the input from its silent replica once that is suspended. */
  private readonly doubts = new Map<string, (() => void)[]>();

  constructor(deps: ServedOffersDeps) {
    this.deps = deps;
  }

  // --- at the replica that may fall silent ---------------------------------------------------------------------------

  /** Serves an offer with `serve`, unless its proposer has given up on it, and remembers the answer. */
  admit({ id, items }: ClaimRequest, serve: (answer: Confirmed) => void, answer: Confirmed): void {
    if (this.withdrawn.size > 0 && this.withdrawn.has(versionText(id))) {
      answer(EMPTY);
      return;
    }
    const offer = this.remember(id, this.deps.peers.self, undefined);
    serve((confirmed) => {
      offer.isTaken = confirmed.length > 0 && !confirmed.includes(0);
      // A batch on one row cannot take effect in part.
      if (offer.isTaken && items[1] !== undefined) this.report(id, slotOfRow(items[1].row));
      offer.asked?.();
      answer(confirmed);
    });
  }

  private report(id: Version, slot: number): void {
    const { view, bus } = this.deps;
    const proposer = memberWithActor(view.topology, id.actor);
    const preface = { method: OFFERS_STORED.number, needs: 'hedging', payload: wireVersion.encode(id) } as const;
    for (const member of view.replicas(slot).current)
      if (member !== view.self && member !== proposer) bus.addPreface(view.nameOf(member), preface);
  }

  private async ownAnswer(id: Version): Promise<number> {
    const offer = this.find(id, this.deps.peers.self);
    if (offer === undefined) {
      this.withdrawn.add(versionText(id));
      this.afterFences(() => this.withdrawn.delete(versionText(id)));
    } else if (offer.isTaken === undefined) await new Promise<void>((resolve) => (offer.asked = resolve));
    return offer?.isTaken === true ? TAKEN : REFUSED;
  }

  // --- at the proposer -----------------------------------------------------------------------------------------------

  /** Asks the member `via` whether `replica` has taken the offer. The caller must later call `settle`. */
  async ask(via: MemberId, replica: MemberId, id: Version): Promise<boolean> {
    const answer = await this.inquire(via, replica, id);
    if (answer === SILENT) this.suspend(replica, id);
    return answer === TAKEN;
  }

  /** Called when the fate of all rows of the batch is known. */
  settle(id: Version, replicas: readonly MemberId[]): void {
    this.resume(id);
    for (const member of replicas) this.deps.peers.tell(member, OFFER_SETTLED, id);
  }

  // --- at the replica that has refused -------------------------------------------------------------------------------

  /** Takes OFFERS_STORED. */
  hear(ids: readonly Version[], from: NodeName): void {
    for (const id of ids) this.remember(id, from, true);
  }

  /** Answers OFFER_TAKEN. */
  async answer(replica: MemberId, id: Version): Promise<number> {
    const { view } = this.deps;
    if (replica === view.self) return await this.ownAnswer(id);
    const isReported = (): boolean => this.find(id, view.nameOf(replica)) !== undefined;
    const answer = isReported() ? TAKEN : await this.inquire(replica, replica, id);
    if (isReported()) return TAKEN;
    if (answer === undefined) this.suspend(replica, id);
    return answer ?? SILENT;
  }

  /** Takes OFFER_SETTLED. */
  resume(id: Version): void {
    const suspended = this.doubts.get(versionText(id)) ?? [];
    this.doubts.delete(versionText(id));
    for (const resume of suspended) resume();
  }

  private inquire(via: MemberId, replica: MemberId, id: Version): Promise<number | undefined> {
    if (!this.doubts.has(versionText(id))) this.doubts.set(versionText(id), []);
    this.afterFences(() => this.resume(id));
    return this.deps.peers.ask(via, OFFER_TAKEN, { id, replica }, { untilLate: true });
  }

  /** Does nothing if the batch has been settled meanwhile. */
  private suspend(replica: MemberId, id: Version): void {
    const { bus, view } = this.deps;
    this.doubts.get(versionText(id))?.push(bus.suspendInput(view.nameOf(replica)));
  }

  private afterFences(run: () => void): void {
    const { timers, view } = this.deps;
    timers.after(FENCES_MS + FENCES_ROUND_TRIPS * view.remoteRttMs(), run);
  }

  private remember(id: Version, replica: NodeName, isTaken: boolean | undefined): Offer {
    return (this.offers[this.count++ % MAX_OFFERS] = { id, replica, isTaken, asked: undefined });
  }

  private find(id: Version, replica: NodeName): Offer | undefined {
    return this.offers.find((each) => equalVersions(each.id, id) && each.replica === replica);
  }
}
