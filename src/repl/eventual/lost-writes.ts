/**
 * Puts the writes that lose after a partition into the ledger. They are noticed while hints are delivered:
 *
 * ```
 * a hint meets a later write       the hint's write has lost, if either of the two was made below quorum without the other
 * a hint of an isolated write      overwrites a write that was made during the partition: that one has lost
 * ```
 *
 * An *isolated* write is one below quorum whose coordinator could not reach a majority of the key's replicas. The coordinator
 * remembers these in memory, and lists the writes that lose to them, once each. Another write below quorum that loses is listed
 * by the node that kept its hint. A write at quorum that a later one at quorum overwrites has not lost.
 *
 * ```
 * LOST_WRITE   version: the winner | u32 length, name of the row | u8 1: it was below quorum | the beginning of the loser's state
 * answer       u8 1: the winner was isolated, and the loser is in the ledger
 * ```
 */

import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { STATE_HEADER_BYTES } from '../../keyspace/state/row-state.ts';
import { msOfStamp } from '../../keyspace/versions/hlc.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest } from '../register/owner-message.ts';
import { tallyOf } from '../register/quorum.ts';
import { compareVersions, memberWithActor, type Version } from '../../keyspace/versions/version.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { type Ledger, MAX_LEDGER_BYTES } from './ledger.ts';
import type { Answered } from '../coordinator/owner-asks.ts';

/** Isolated writes that are remembered; the oldest are dropped. */
const MAX_ISOLATED = 100_000;

/** A partition begins this long before it is noticed, by the clock of another node. */
const UNNOTICED_MS = 1_000;

type Hint = AcceptRequest<Uint8Array>;

interface Loss {
  readonly row: RowName;
  readonly state: Uint8Array;
  readonly winner: Version;
  /** Whether the losing write was below quorum; undefined if that is not known. */
  readonly isWeak: boolean | undefined;
}

export interface LostWritesDeps {
  readonly view: Pick<ClusterView, 'self' | 'topology' | 'owners' | 'isHealthy' | 'nameOf'>;
  readonly actor: number;
  readonly ledger: Ledger;
  wallMs(): number;
  /** The state of the row at one replica, a large collection without its elements; undefined if it has none or does not answer. */
  stateAt(member: MemberId, row: RowName): Promise<Uint8Array | undefined>;
  /** Sends LOST_WRITE. Returns undefined if there is no answer, or the member is of an earlier release. */
  ask(member: MemberId, payload: Uint8Array): Promise<Uint8Array | undefined>;
  send(to: MemberId, hint: Hint, answered: Answered): void;
}

export class LostWrites {
  private readonly deps: LostWritesDeps;
  /** By the stamp of an isolated write: when its partition began, in ms since 1970. */
  private readonly isolated = new Map<number, number>();
  private readonly downSinceMs = new Map<string, number>();
  private readonly startMs: number;

  constructor(deps: LostWritesDeps) {
    this.deps = deps;
    this.startMs = deps.wallMs();
  }

  /** The node with this name has become unreachable. */
  noteDown(name: string): void {
    this.downSinceMs.set(name, this.deps.wallMs());
  }

  /** A write below quorum has not reached this replica. */
  noteMissed(target: MemberId, row: RowName, version: Version): void {
    const { view, actor } = this.deps;
    if (version.actor !== actor || view.isHealthy(target)) return;
    const tally = tallyOf(view.owners(slotOfRow(row)));
    const reachable = tally.members.reduce((mask, id) => (view.isHealthy(id) ? mask | tally.bitOf(id) : mask), 0);
    if (tally.isQuorum(reachable)) return;
    this.isolated.set(version.stamp, (this.downSinceMs.get(view.nameOf(target)) ?? this.startMs) - UNNOTICED_MS);
    if (this.isolated.size > MAX_ISOLATED) this.isolated.delete(this.isolated.keys().next().value as number);
  }

  /** Delivers a hint. `isWeak`: it is of a write below quorum. */
  deliver(to: MemberId, hint: Hint, isWeak: boolean, answered: Answered): void {
    const send = (): void =>
      this.deps.send(to, hint, (answer) => {
        if (answer.kind !== 'conflict' || compareVersions(answer.held, hint.ballot) <= 0) answered(answer);
        else void this.checkRefused(to, hint, isWeak).then(() => answered(answer));
      });
    const sinceMs = this.partitionOf(hint.ballot);
    if (sinceMs === undefined) send();
    else void this.checkOverwritten(to, hint, sinceMs).then(send);
  }

  /** Answers LOST_WRITE. Throws `DamagedError`. */
  answer(payload: Uint8Array): Uint8Array {
    const reader = new ByteReader(payload);
    const winner = takeVersion(reader);
    const row = reader.name();
    const isWeak = reader.u8() === 1;
    if (reader.left < STATE_HEADER_BYTES) throw new DamagedError('a lost write without a state');
    return Uint8Array.of(Number(this.listIfIsolated({ row, winner, isWeak, state: reader.raw(reader.left) })));
  }

  private partitionOf({ stamp, actor }: Version): number | undefined {
    return actor === this.deps.actor ? this.isolated.get(stamp) : undefined;
  }

  private async checkOverwritten(to: MemberId, { row, ballot }: Hint, sinceMs: number): Promise<void> {
    const state = await this.deps.stateAt(to, row);
    if (state === undefined) return;
    const modified = modifiedOf(state);
    const isUnseen = modified.actor !== ballot.actor && msOfStamp(modified.stamp) >= sinceMs;
    if (isUnseen && compareVersions(modified, ballot) < 0) this.list({ row, state, winner: ballot, isWeak: undefined });
  }

  /** The replica's newer version may be that of a no-op write, so the modification versions decide. */
  private async checkRefused(to: MemberId, { row, value: state }: Hint, isWeak: boolean): Promise<void> {
    const { view, ledger, stateAt, ask } = this.deps;
    if (state === undefined || ledger.has(row, modifiedOf(state))) return;
    const winner = modifiedOf(await stateAt(to, row));
    if (compareVersions(winner, modifiedOf(state)) <= 0) return;
    const loss = { row, state, winner, isWeak };
    const member = memberWithActor(view.topology, winner.actor);
    let isListed = false;
    if (member === view.self) isListed = winner.actor !== modifiedOf(state).actor && this.listIfIsolated(loss);
    else if (member !== undefined) {
      const writer = putVersion(new ByteWriter(), winner).name(row).u8(Number(isWeak));
      isListed = (await ask(member, writer.raw(state.subarray(0, MAX_LEDGER_BYTES)).finish()))?.[0] === 1;
    }
    if (!isListed && isWeak) this.list(loss);
  }

  private listIfIsolated(loss: Loss): boolean {
    const isIsolated = this.partitionOf(loss.winner) !== undefined;
    if (isIsolated) this.list(loss);
    return isIsolated;
  }

  private list({ row, state, winner, isWeak }: Loss): void {
    const { ledger, wallMs } = this.deps;
    const version = modifiedOf(state);
    if (ledger.has(row, version)) return;
    const level = isWeak === undefined ? 'unknown' : isWeak ? 'hint' : 'quorum';
    ledger.add({
      row,
      version,
      newer: winner,
      level,
      atMs: wallMs(),
      state: Uint8Array.from(state.subarray(0, MAX_LEDGER_BYTES)),
    });
  }
}
