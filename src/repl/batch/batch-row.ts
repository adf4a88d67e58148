/** One key of a batch at its proposer: what the replicas have answered, and what the commands have made of it. */

import type { MemberId } from '../../cluster/member.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import { compareVersions, equalVersions, type Version } from '../../keyspace/versions/version.ts';
import type { Tally } from '../register/quorum.ts';
import type { ClaimItem, Grant } from './batch-message.ts';

/**
 * How a batch has ended for one row.
 *
 * ```
 * ordered   the commands on the row have taken effect at the batch's moment
 * applied   the write is chosen, but a reader may have seen the batch's other writes without it
 * void      the write has had no effect; or the row was only read, and may have changed before the batch's moment
 * unknown   the write may have taken effect, or may still do so
 * ```
 */
export type Fate = 'ordered' | 'applied' | 'void' | 'unknown';

/** The replicas of some rows. */
export interface ReplicaSet {
  readonly tally: Tally;
  /** Those that are asked, this node first and then the fastest. */
  readonly asked: readonly MemberId[];
  /** The order in which they are preferred as coordinator, if it is not that of the tally. */
  readonly order?: readonly MemberId[];
}

/** A version of a row, with its state and the replicas that have reported it. */
type Reported = Pick<BatchRow, 'version' | 'before' | 'hasState' | 'witnesses'>;

export class BatchRow {
  readonly row: RowName;
  readonly replicas: ReplicaSet;
  /** Set if the row is claimed exclusively. */
  ballot: Version | undefined = undefined;
  /** Whether another node should send all elements of a collection, if they are few. */
  needsElements = false;
  /** The version on which the commands run, and its state. */
  version: Version | undefined = undefined;
  before: Uint8Array | undefined = undefined;
  hasState = false;
  isBusy = false;
  /** Whether `before` was derived from a locked state, so that no replica can run commands on its own copy. */
  wasLocked = false;
  /** Whether the row's coordinator holds a promise or a lease, and so may write the row without asking first. */
  isReserved = false;
  /** Whether commands may run on the row. They change `state`, and set `isUsed`. */
  isValid = false;
  state: Uint8Array | undefined = undefined;
  isUsed = false;
  fate: Fate = 'void';
  /** The replicas that have reported `version` before the batch's moment, as a mask of the tally's bits. */
  witnesses = 0;
  /** In a batch with `hold`, those that have granted the claim on an older version. They hold up others just as well. */
  private behind = 0;
  /** Whether the row can be confirmed only if none of its holders fails (fragile-rows.ts). */
  isFragile = false;
  /** The other versions that were reported. */
  private rivals: Reported[] | undefined = undefined;
  /** Those that have reported any version. */
  private granted = 0;
  /** The replicas that have confirmed the row in the second round, and those that certainly have not. */
  confirmed = 0;
  refused = 0;

  constructor(row: RowName, replicas: ReplicaSet) {
    this.row = row;
    this.replicas = replicas;
  }

  /** The state to write, if the commands have changed the row. */
  get written(): Uint8Array | undefined {
    return this.isUsed && this.state !== this.before ? this.state : undefined;
  }

  get hasQuorum(): boolean {
    return this.hasState && this.replicas.tally.isQuorum(this.witnesses);
  }

  /**
   * A reserved row needs a claim at its coordinator too. That node could otherwise accept a write of its own, whose
   * outcome the batch would make uncertain.
   */
  get isClaimed(): boolean {
    if (!this.isReserved) return this.hasQuorum;
    const { tally, asked, order = tally.members } = this.replicas;
    const coordinator = order.find((member) => asked.includes(member)) as MemberId;
    return this.hasQuorum && (this.granted & tally.bitOf(coordinator)) !== 0;
  }

  /** The replicas whose confirmation counts. */
  get holders(): number {
    return this.witnesses | this.behind;
  }

  get isConfirmed(): boolean {
    return this.replicas.tally.isQuorum(this.holders & this.confirmed);
  }

  /** Called at the batch's moment. */
  countThoseBehind(): void {
    for (const rival of this.rivals ?? []) if (!this.isBelow(rival)) this.behind |= rival.witnesses;
  }

  /** Whether a majority has reported some version. */
  get isGranted(): boolean {
    return this.replicas.tally.isQuorum(this.granted);
  }

  /** The replicas that have reported another version. */
  get dissenters(): number {
    return this.granted & ~this.witnesses;
  }

  get hasHigher(): boolean {
    return this.rivals?.some((rival) => this.isBelow(rival)) === true;
  }

  /** Turns to the highest version that was reported, and forgets the others. */
  takeHighest(): void {
    for (const rival of this.rivals ?? []) if (this.isBelow(rival)) Object.assign(this, rival);
    this.state = this.before;
    this.rivals = undefined;
  }

  private isBelow({ version }: Reported): boolean {
    return compareVersions(this.version as Version, version as Version) < 0;
  }

  /** Returns what another replica is asked for. A large collection is never fetched to replace this node's own copy. */
  wantsFrom(member: MemberId, { self, isThorough }: { self: MemberId; isThorough: boolean }): ClaimItem['wants'] {
    const [first] = this.replicas.asked;
    if (!isThorough && first !== self && first !== member) return 'version';
    return this.needsElements && !isDelta(this.before) ? 'whole' : 'state';
  }

  /** Takes a replica's answer to the first round, in which it was told that the proposer has the version `have`. */
  note(from: MemberId, grant: Grant, have: Version | undefined, isOwn = false): void {
    const bit = this.replicas.tally.bitOf(from);
    if (grant !== 'busy' && grant !== 'refused') this.granted |= bit;
    if (grant === 'busy') this.isBusy = true;
    else if (grant === 'same' && have !== undefined) this.count(bit, have, undefined);
    else if (typeof grant !== 'string') this.count(bit, grant.version, grant.hasState ? grant : undefined);
    // A reference to a large collection is valid only at the node that has made it.
    if (isOwn && typeof grant !== 'string' && (this.witnesses & bit) !== 0) {
      this.hasState = grant.hasState;
      this.state = this.before = grant.state;
    }
  }

  private count(bit: number, version: Version, sent: { readonly state: Uint8Array | undefined } | undefined): void {
    this.version ??= version;
    const reported = this.version === version || equalVersions(this.version, version) ? this : this.rivalOf(version);
    reported.witnesses |= bit;
    if (!reported.hasState && sent !== undefined) {
      reported.hasState = true;
      reported.before = sent.state;
    }
    if (reported !== this && this.prefers(reported, compareVersions(version, this.version) > 0)) {
      const { version: former, before, hasState, witnesses } = this;
      Object.assign(this, reported);
      Object.assign(reported, { version: former, before, hasState, witnesses });
    }
    this.state = this.before;
  }

  /**
   * A write must build on the highest version. A read takes the one that a majority has, as if the other answers were
   * still on their way, so that a write in flight does not make it fail.
   */
  private prefers({ witnesses }: Reported, isHigher: boolean): boolean {
    const { tally } = this.replicas;
    if (this.ballot !== undefined) return isHigher;
    return tally.isQuorum(witnesses) || (isHigher && !tally.isQuorum(this.witnesses));
  }

  private rivalOf(version: Version): Reported {
    const rivals = (this.rivals ??= []);
    let rival = rivals.find((each) => equalVersions(each.version as Version, version));
    if (rival === undefined) rivals.push((rival = { version, before: undefined, hasState: false, witnesses: 0 }));
    return rival;
  }

  /** Sets `fate` from the answers to the second round. */
  conclude(): void {
    const { tally, asked } = this.replicas;
    if (this.isConfirmed) this.fate = 'ordered';
    else if (this.written === undefined || this.refused === tally.maskOf(asked)) this.fate = 'void';
    else this.fate = tally.isQuorum(this.confirmed) ? 'applied' : 'unknown';
  }
}
