/**
 * A batch that only reads, at one replica (docs/design/reads.md). Its claims and its pauses of leases only make it likely
 * that the rows stay unchanged, so it does without them wherever they would be in the way.
 *
 * Invariants:
 * - A row is neither reported nor confirmed while an exclusive claim or a pending entry hides it.
 * - A row is confirmed only if it still has the version that was reported last.
 */

import { lookup } from '../../engine/store.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { compareVersions, equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { pooledBytes } from '../../util/bytes.ts';
import type { RoundGate } from '../replica/round-gate.ts';
import type { ClaimAnswer, ClaimItem, CommitRequest, Grant } from './batch-message.ts';
import { ServedRows } from './served-rows.ts';

export class ServedRead extends ServedRows {
  private isStill = true;
  /** By index, the items of the latest request to catch up. Each has the version to reach as `have`. */
  private targets: Map<number, ClaimItem> | undefined = undefined;
  private gates: Set<RoundGate> | undefined = undefined;

  claim(answer: (answer: ClaimAnswer) => void): void {
    const { replica, marks } = this.deps;
    const { style, reading } = this.request;
    this.granted = ({ isAtOnce, reserved, newestStamp, grants }): void => {
      const stillness = reading && { isStill: this.isStill, mark: marks.take() };
      const indexes = this.targets?.keys();
      // The grants of the first round are copied, because catching up changes them.
      const granted =
        indexes === undefined
          ? { isAtOnce, reserved, newestStamp, grants: grants.slice(), stillness }
          : { isAtOnce, reserved: [], newestStamp, grants: Array.from(indexes, (i) => grants[i] as Grant), stillness };
      if (style === 'look') this.close();
      replica.whenDurable(this.sequence, () => answer(granted));
    };
    this.advance();
  }

  /** Reads some rows again, once they have reached the given versions. Returns false if the request does not fit. */
  catchUp(items: readonly ClaimItem[], answer: (answer: ClaimAnswer) => void): boolean {
    const { replica, timers } = this.deps;
    const indexes = new Map(this.request.items.map(({ row }, i) => [row, i]));
    if (this.phase !== 'holding' || !items.every(({ row, have }) => indexes.has(row) && have !== undefined))
      return false;
    this.targets = new Map(items.map((item) => [indexes.get(item.row) as number, item]));
    const passing = (): void => timers.atTickEnd(this.advance);
    for (const [i, { have }] of this.targets) {
      const claim = this.set.claims[i];
      this.grants[i] = undefined;
      if (claim?.state === 'held') replica.claims.letPass(claim, { ceiling: have as Version, passing });
    }
    this.phase = 'claiming';
    this.claim(answer);
    return true;
  }

  protected grantOf(item: ClaimItem, i: number, slot: number): Grant | undefined {
    const { replica, marks } = this.deps;
    const { style, reading } = this.request;
    const target = this.targets?.get(i);
    const isShared = style === 'look' || target !== undefined || this.share(item, i, slot);
    if (isShared === 'refused') return isShared;
    if (!isShared || this.waitsForRow(item, i, slot)) return undefined;
    if (target !== undefined) return this.readFrom(target, i);
    const grant = this.read(item, i);
    this.isStill &&= reading !== undefined && marks.isUnwrittenSince(slot, reading.since);
    if (grant !== undefined && style === 'share' && !replica.journals.isFree(slot)) this.reserved.push(i);
    return grant;
  }

  /** Keeps writers away from the row if it can. Returns false if it has to wait for that. */
  private share({ row }: ClaimItem, i: number, slot: number): boolean | 'refused' {
    const { deps, set } = this;
    const { claims, journals, deferred } = deps.replica;
    const gate = deps.gateOf(slot);
    if (gate !== undefined) {
      (this.gates ??= new Set()).add(gate);
      return gate.hold(set, this.advance);
    }
    if (!journals.isFree(slot) || claims.isSlotWanted(slot)) return true;
    if (deferred.isAnyMarkAwaited && deferred.marks.queueOf(slot) !== undefined) return true;
    const claim = (set.claims[i] ??= claims.enqueue(set, row, undefined));
    if (claim === undefined) return 'refused';
    if (claim.state !== 'queued') return true;
    const ahead = claims.ahead(claim) ?? claims.beforeWrite(set, row);
    if (ahead === undefined) claims.grant(claim);
    else claims.wait(ahead, this.advance, 'batches');
    return ahead === undefined;
  }

  private waitsForRow({ row }: ClaimItem, i: number, slot: number): boolean {
    const { claims, journals } = this.deps.replica;
    const hiding = claims.hiding(row);
    if (hiding !== undefined) claims.wait(hiding, this.advance);
    else if (journals.isFree(slot) || !journals.isPending(slot, row)) return false;
    else {
      const resume = this.setAside(i);
      journals.waitForRow(row, { again: () => resume(), giveUp: () => resume('refused') });
    }
    return true;
  }

  /** A write that passes a claim is awaited. The entry of a lease was sent before its version could be reported. */
  private readFrom(target: ClaimItem, i: number): Grant | undefined {
    const { rows } = this.deps.replica;
    if (rows.lookUp(target.row) === lookup.MISS) return this.load(i, rows.fetch(target.row));
    const waits = this.set.claims[i]?.state === 'held' && compareVersions(rows.held, target.have as Version) < 0;
    return waits ? undefined : this.read({ ...target, have: undefined }, i);
  }

  commit({ lingers }: CommitRequest, answer: (confirmed: Uint8Array) => void): void {
    const { items } = this.request;
    if (this.phase === 'claiming') this.conclude();
    const confirmed = pooledBytes(items.length);
    for (let i = 0; i < items.length; i++) confirmed[i] = Number(this.isUnchanged(items[i] as ClaimItem, i));
    if (!lingers) this.abandon();
    answer(confirmed);
  }

  private isUnchanged({ row, have }: ClaimItem, i: number): boolean {
    const { replica } = this.deps;
    const { claims, journals } = replica;
    const slot = slotOfRow(row);
    const grant = this.grants[i];
    const claim = this.set.claims[i];
    const version = typeof grant === 'object' ? grant.version : grant === 'same' ? have : undefined;
    if (version === undefined) return false;
    if (claim?.state === 'held' && !claim.isPassed) return replica.owns(slot);
    try {
      if (!this.votesOn(slot) || !journals.learn(slot) || journals.isPending(slot, row)) return false;
      if (claims.hiding(row) !== undefined || replica.rows.lookUp(row) === lookup.MISS) return false;
      return equalVersions(replica.rows.held, version);
    } catch (error) {
      replica.unableFor(error);
      return false;
    }
  }

  expire(): void {
    const { claims } = this.deps.replica;
    for (const claim of this.set.claims) if (claim !== undefined) claims.end(claim);
    claims.resume(this.set);
    this.releaseGates();
  }

  abandon(): void {
    this.close();
    this.releaseGates();
  }

  private releaseGates(): void {
    const { gates } = this;
    this.gates = undefined;
    for (const gate of gates ?? []) gate.release(this.set);
  }
}
