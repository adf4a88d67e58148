/** One key of a batch at its proposer: what the replicas have answered, and what the commands have made of it. */

import type { MemberId } from '../../cluster/member.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import type { Tally } from '../register/quorum.ts';
import type { Grant } from './batch-message.ts';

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
}

export class BatchRow {
  readonly row: RowName;
  readonly replicas: ReplicaSet;
  /** Set if the row is claimed exclusively. */
  ballot: Version | undefined = undefined;
  /** Whether another node must send all elements of a large collection. */
  needsElements = false;
  /** The highest version that a replica has reported, and its state. */
  version: Version | undefined = undefined;
  before: Uint8Array | undefined = undefined;
  hasState = false;
  isBusy = false;
  /** Whether the row's coordinator holds a promise, and so may write the row without asking first. */
  isReserved = false;
  /** Whether commands may run on the row. They change `state`, and set `isUsed`. */
  isValid = false;
  state: Uint8Array | undefined = undefined;
  isUsed = false;
  fate: Fate = 'void';
  /** The replicas that have reported `version` before the batch's moment, as a mask of the tally's bits. */
  witnesses = 0;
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
    const { tally, asked } = this.replicas;
    const coordinator = tally.members.find((member) => asked.includes(member)) as MemberId;
    return this.hasQuorum && (this.granted & tally.bitOf(coordinator)) !== 0;
  }

  get isConfirmed(): boolean {
    return this.replicas.tally.isQuorum(this.witnesses & this.confirmed);
  }

  /** Takes a replica's answer to the first round, in which it was told that the proposer has the version `have`. */
  note(from: MemberId, grant: Grant, have: Version | undefined): void {
    const bit = this.replicas.tally.bitOf(from);
    if (grant !== 'busy' && grant !== 'refused') this.granted |= bit;
    if (typeof grant === 'string') {
      if (grant === 'busy') this.isBusy = true;
      else if (grant === 'same' && have === this.version) this.witnesses |= bit;
      return;
    }
    const order = this.version === undefined ? 1 : compareVersions(grant.version, this.version);
    if (order < 0) return;
    if (order > 0) {
      this.version = grant.version;
      this.witnesses = 0;
      this.hasState = false;
    }
    this.witnesses |= bit;
    if (this.hasState || !grant.hasState) return;
    this.hasState = true;
    this.state = this.before = grant.state;
  }

  /** Sets `fate` from the answers to the second round. */
  conclude(): void {
    const { tally, asked } = this.replicas;
    if (this.isConfirmed) this.fate = 'ordered';
    else if (this.written === undefined || this.refused === tally.maskOf(asked)) this.fate = 'void';
    else this.fate = tally.isQuorum(this.confirmed) ? 'applied' : 'unknown';
  }
}
