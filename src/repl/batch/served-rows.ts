/**
 * What all batches do at a replica: a round in which each row is read as soon as it may be, or is refused after a while.
 *
 * Invariant: a round is concluded once.
 */

import { lookup } from '../../engine/store.ts';
import type { Timer, Timers } from '../../env/env.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import type { RoundGate } from '../replica/round-gate.ts';
import { ClaimSet } from '../replica/claim-table.ts';
import type { DurableGroup } from '../replica/durable-answers.ts';
import type { Replica } from '../replica/replica.ts';
import {
  type ClaimAnswer,
  type ClaimItem,
  type ClaimRequest,
  type CommitRequest,
  type Grant,
  MAX_BATCH_BYTES,
  MAX_VALUE_BYTES,
} from './batch-message.ts';
import type { WriteMarks } from './write-marks.ts';
import type { PackedRows } from './packed-rows.ts';

/** A replica waits for the disk and for other batches for this part of a lifetime, and then refuses the rest. */
export const PATIENCE = 1 / 6;

/** A read with claims waits longer, because it may queue behind a write that waits for other such reads. */
const SHARE_PATIENCE = 1 / 2;

export interface ServedBatchDeps {
  readonly timers: Pick<Timers, 'after' | 'atTickEnd'>;
  readonly replica: Replica;
  readonly hlc: Pick<Hlc, 'observe' | 'newest'>;
  readonly marks: WriteMarks;
  readonly packed: PackedRows;
  /** Whether this node has a proposal for the row in progress, whose outcome a claim could make uncertain. */
  isWriting(row: RowName): boolean;
  /** Returns the gate of this node's lease on the slot, even if that is still being acquired, or by another node. */
  gateOf(slot: number): RoundGate | undefined;
  /** Wakes the clients that are blocked on the row. */
  changed(row: RowName, state: Uint8Array): void;
}

export abstract class ServedRows implements DurableGroup {
  sequence = 0;
  phase: 'claiming' | 'holding' | 'writing' | 'lingering' | 'ended' = 'claiming';
  ageMs = 0;
  readonly id: Version;
  readonly set: ClaimSet;
  protected readonly deps: ServedBatchDeps;
  protected readonly request: ClaimRequest;
  protected readonly grants: (Grant | undefined)[] = [];
  protected readonly reserved: number[] = [];
  protected granted: ((answer: ClaimAnswer) => void) | undefined = undefined;
  private readonly ended: () => void;
  /** The items that wait for the disk or for a journal. */
  private loading: Set<number> | undefined = undefined;
  /** Set once an item has had to wait. */
  private timer: Timer | undefined = undefined;
  private bytes = 0;

  constructor(deps: ServedBatchDeps, request: ClaimRequest, epoch: number, ended: () => void) {
    this.deps = deps;
    this.request = request;
    this.ended = ended;
    this.id = request.id;
    this.set = new ClaimSet(request.reading?.rank ?? request.id, request.lifetimeMs, request.style === 'share', epoch);
    if (request.style !== 'look') deps.replica.claims.open(this.set);
  }

  abstract claim(answer: (answer: ClaimAnswer) => void): void;

  abstract commit(request: CommitRequest, answer: (confirmed: Uint8Array) => void): void;

  /** Ends the claims for which requests wait. */
  abstract expire(): void;

  /** Ends all claims without word from the proposer. */
  abstract abandon(): void;

  /** Returns undefined if the item has to wait. Throws `EngineError`. */
  protected abstract grantOf(item: ClaimItem, i: number, slot: number): Grant | undefined;

  protected readonly advance = (): void => {
    if (this.phase !== 'claiming') return;
    const { items, lifetimeMs, style } = this.request;
    let isComplete = true;
    for (let i = 0; i < items.length; i++) if (!this.decide(i)) isComplete = false;
    if (isComplete) this.conclude();
    else
      this.timer ??= this.deps.timers.after(lifetimeMs * (style === 'share' ? SHARE_PATIENCE : PATIENCE), () =>
        this.conclude(),
      );
  };

  /** Returns false if the item has to wait. */
  private decide(i: number): boolean {
    const { grants } = this;
    if (grants[i] !== undefined) return true;
    if (this.loading?.has(i) === true) return false;
    const { replica } = this.deps;
    const item = this.request.items[i] as ClaimItem;
    const slot = slotOfRow(item.row);
    try {
      if (!this.votesOn(slot)) grants[i] = 'refused';
      else if (replica.journals.learn(slot)) grants[i] = this.grantOf(item, i, slot);
      else this.load(i, replica.journals.load(slot));
    } catch (error) {
      replica.unableFor(error);
      grants[i] = 'refused';
    }
    return grants[i] !== undefined;
  }

  protected votesOn(slot: number): boolean {
    const { replica } = this.deps;
    return replica.isThere(slot) && replica.votesOn(slot, this.set.epoch);
  }

  protected conclude(): void {
    const { replica, hlc } = this.deps;
    const { grants, set, reserved, timer } = this;
    this.phase = 'holding';
    timer?.cancel();
    this.timer = this.loading = undefined;
    for (let i = 0; i < this.request.items.length; i++) {
      grants[i] ??= 'refused';
      const claim = set.claims[i];
      if (claim?.state === 'queued') replica.claims.end(claim);
    }
    replica.claims.resume(set);
    this.granted?.({ isAtOnce: timer === undefined, reserved, newestStamp: hlc.newest, grants: grants as Grant[] });
  }

  protected read({ row, have, wants }: ClaimItem, i: number): Grant | undefined {
    const { rows } = this.deps.replica;
    const { style, reading } = this.request;
    const maxBytes = reading?.takesLarge === true ? MAX_BATCH_BYTES : MAX_VALUE_BYTES;
    const found = have === undefined && wants !== 'version' ? rows.lookUpWhole(row) : rows.lookUp(row);
    if (found === lookup.MISS) return this.load(i, rows.fetch(row));
    if (rows.isLocked && style !== 'share') return 'refused';
    const isSame = have !== undefined && equalVersions(have, rows.held);
    const hasState = !isSame && wants !== 'version' && this.bytes < MAX_BATCH_BYTES;
    if (hasState && !(wants === 'whole' ? this.deps.packed.read(rows, row) : rows.readHere()))
      return this.load(i, rows.fetch(row));
    if (rows.sequence > this.sequence) this.sequence = rows.sequence;
    if (isSame) return 'same';
    const state = hasState ? rows.stateRead : undefined;
    this.bytes += state?.length ?? 0;
    return state !== undefined && state.length > maxBytes ? 'busy' : { version: rows.held, hasState, state };
  }

  protected load(i: number, loaded: Promise<void>): undefined {
    const resume = this.setAside(i);
    loaded.then(
      () => resume(),
      (error: unknown) => {
        this.deps.replica.unableFor(error);
        resume('refused');
      },
    );
  }

  /** Leaves the item undecided until the returned function is called, with its grant or to try it again. */
  protected setAside(i: number): (grant?: Grant) => void {
    const loading = (this.loading ??= new Set()).add(i);
    return (grant) => {
      if (this.phase !== 'claiming' || this.loading !== loading) return;
      loading.delete(i);
      this.grants[i] = grant;
      if (this.decide(i) && loading.size === 0) this.advance();
    };
  }

  protected close(): void {
    if (this.phase === 'ended') return;
    this.phase = 'ended';
    this.timer?.cancel();
    this.ended();
    if (this.request.style !== 'look') this.deps.replica.claims.close(this.set);
  }
}
