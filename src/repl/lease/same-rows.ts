/**
 * Whether owners have the same rows in the slots of a journal, by their hash trees: only then does the node that opens it know the
 * newest that were chosen.
 */

import { ByteWriter } from '../../cluster/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctOwners, type Owners } from '../../cluster/owners.ts';
import type { Owner } from '../owner/owner.ts';
import { tallyOf } from '../register/quorum.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { HashTrees } from '../owner/hash-trees.ts';
import { type LeaseMessage, kind } from './lease-message.ts';
import { type Span, spanOfSlot, type WideSpans } from '../owner/span.ts';

/** Slots whose hashes are found out for a wide journal; with more unknown ones it has to wait. */
const MAX_UNKNOWN = 256;

/** How long the owners' rows may differ. */
const SAME_MS = 50;

export interface SameRowsOptions {
  readonly view: ClusterView;
  readonly owner: Owner;
  readonly trees: HashTrees;
  readonly spans: WideSpans;
  /** Settles when the hashes of the slot's rows are known, or cannot be. */
  know(slot: number): Promise<void>;
  /** The member may lack rows of the slots. */
  suspect(member: MemberId, slots: readonly number[]): void;
  ask(to: MemberId, message: LeaseMessage): Promise<Uint8Array | undefined>;
  /** Asks again and again; false: it is not so after this time. */
  until(ms: number, isSo: () => Promise<boolean>): Promise<boolean>;
}

export class SameRows {
  private readonly options: SameRowsOptions;

  constructor(options: SameRowsOptions) {
    this.options = options;
  }

  /** Finds out the hashes of the span's rows; false: that takes too long now. */
  async know({ slots }: Span): Promise<boolean> {
    const { trees, know } = this.options;
    const unknown = slots.filter((slot) => !trees.isKnown(slot));
    if (unknown.length > MAX_UNKNOWN) return false;
    for (const slot of unknown) await know(slot);
    return unknown.every((slot) => trees.isKnown(slot));
  }

  isKnown({ slots }: Span): boolean {
    return slots.every((slot) => this.options.trees.isKnown(slot));
  }

  /** Whether a majority of the owners, this node among them, has the same rows. `followers`: gets all that have the journal. */
  async areSame(
    { span, owners }: { readonly span: Span; readonly owners: Owners },
    id: Version,
    followers: Set<MemberId>,
  ): Promise<boolean> {
    const { view, suspect } = this.options;
    const tally = tallyOf(owners);
    const others = distinctOwners(owners).filter((member) => member !== view.self);
    const differing = new Set<MemberId>();
    const isFound = await this.options.until(SAME_MS, async () => {
      let same = tally.bitOf(view.self);
      await Promise.all(
        others.map(async (member) => {
          const answer = await this.options.ask(member, { kind: kind.SAME, slot: span.home, version: id });
          if (answer?.[0] !== 1) return;
          followers.add(member);
          const isSame = Buffer.compare(answer.subarray(1), this.digestOf(span)) === 0;
          if (isSame) same |= tally.bitOf(member);
          if (isSame) differing.delete(member);
          else differing.add(member);
        }),
      );
      return tally.isQuorum(same);
    });
    // The owners of a wide span are compared when its journal is over.
    if (!span.isWide) for (const member of differing) suspect(member, span.slots);
    return isFound;
  }

  private digestOf({ slots }: Span): Uint8Array {
    const digest = new Uint32Array(2);
    const all = new Uint32Array(2);
    for (const slot of slots) {
      this.options.trees.digest(slot, digest, 0);
      // In order, so that rows of one slot do not pass for those of another.
      all[0] = Math.imul(all[0] as number, 31) + (digest[0] as number);
      all[1] = Math.imul(all[1] as number, 37) + (digest[1] as number);
    }
    return new ByteWriter()
      .u32(all[0] as number)
      .u32(all[1] as number)
      .finish();
  }

  /** Answers `same`. */
  answer({ slot, version }: LeaseMessage, answer: (bytes: Uint8Array) => void): void {
    const { owner, know, spans } = this.options;
    const span = owner.journals.isWide(slot) ? spans.at(slot) : spanOfSlot(slot);
    if (span !== undefined && !this.isKnown(span) && !span.isWide) void know(slot);
    if (span === undefined || !this.isKnown(span) || !owner.owns(slot) || !owner.journals.has(slot, version)) {
      answer(Uint8Array.of(0));
      return;
    }
    const told = Buffer.concat([Uint8Array.of(1), this.digestOf(span)]);
    owner.whenAllDurable(() => answer(told));
  }
}
