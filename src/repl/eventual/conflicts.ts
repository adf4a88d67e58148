/**
 * Finds the writes that lose under last-write-wins after a partition, and records them in the ledger of discarded
 * writes (ledger.ts). An *isolated* write is an eventual write whose proposer could not reach a majority of the key's
 * replicas. Lost writes are detected while hints are delivered, in two ways:
 *
 * - A hint meets a later write at its target. The hint's write has lost if it was below quorum, or if the later write
 *   was isolated.
 * - The hint of an isolated write overwrites a write that was made during the partition. The overwritten write has
 *   lost.
 *
 * The proposer of an isolated write remembers it in memory, and records each write that loses to it, once. Any other
 * eventual write that loses is recorded by the node that stored its hint. A quorum write that is overwritten by a later
 * quorum write does not count as lost.
 *
 * ```
 * LOST_WRITE   version of the winner | u32 length, row name | u8 1 if the loser was below quorum | start of its state
 * answer       u8 1 if the winner was isolated, so that the loser is now in the receiver's ledger
 * ```
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { STATE_HEADER_BYTES } from '../../keyspace/state/row-state.ts';
import { msOfStamp } from '../../keyspace/versions/hlc.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { memberWithActor } from '../register/actors.ts';
import type { AcceptRequest } from '../register/replica-message.ts';
import { tallyOf } from '../register/quorum.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import { wireVersion } from '../../keyspace/versions/version-codec.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { type Ledger, MAX_LEDGER_BYTES } from './ledger.ts';
import type { Answered } from '../coordinator/replica-asks.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

/**
 * The most eventual writes that this node remembers having made while it could not reach a majority. The oldest are
 * forgotten first.
 */
const MAX_ISOLATED = 100_000;

/**
 * A partition is assumed to begin this long before it is detected. The margin also allows for clock skew between nodes.
 */
const UNNOTICED_MS = 1_000;

type Hint = AcceptRequest<Uint8Array>;

interface Loss {
  readonly row: RowName;
  readonly state: Uint8Array;
  readonly winner: Version;
  /** Whether the losing write was below quorum, or undefined if that is not known. */
  readonly isWeak: boolean | undefined;
}

export const LOST_WRITE = method({
  name: 'LOST_WRITE',
  number: 46,
  since: '9acbb08',
  needs: 'lost-writes',
  route: "holder of a hint → the winning write's node",
  purpose: 'report a write that lost during a partition',
  request: wire.struct({
    winner: wireVersion,
    row: wire.name,
    isWeak: wire.flag,
    state: wire.checked(wire.rest, 'row state', ({ length }) => length >= STATE_HEADER_BYTES),
  }),
  answer: wire.flag,
});

export interface ConflictsDeps {
  readonly view: Pick<ClusterView, 'supports' | 'self' | 'topology' | 'replicas' | 'isHealthy' | 'nameOf'>;
  readonly actor: number;
  readonly ledger: Ledger;
  wallMs(): number;
  stampMs(): number;
  /**
   * Reads a row's state at one replica, without the elements of a large collection. Resolves to undefined if the
   * replica has no such row or does not answer.
   */
  stateAt(member: MemberId, row: RowName): Promise<Uint8Array | undefined>;
  readonly peers: Pick<Peers, 'ask'>;
  send(to: MemberId, hint: Hint, answered: Answered): void;
}

export class Conflicts {
  private readonly deps: ConflictsDeps;
  /**
   * The eventual writes that this node made while it could not reach a majority. Maps the timestamp of each write to
   * the time at which the partition began, in Unix milliseconds.
   */
  private readonly isolated = new Map<number, number>();
  private readonly downSinceMs = new Map<string, number>();
  private readonly startMs: number;

  constructor(deps: ConflictsDeps) {
    this.deps = deps;
    this.startMs = deps.stampMs();
  }

  /** Records that the node with this name has become unreachable. */
  noteDown(name: string): void {
    this.downSinceMs.set(name, this.deps.stampMs());
  }

  /**
   * Records that an eventual write missed the replica `target`. If this node made the write and cannot reach a majority
   * of the replicas, it remembers the write in `isolated`, so that it can later list the writes that lose to it.
   */
  noteMissed(target: MemberId, row: RowName, version: Version): void {
    const { view, actor } = this.deps;
    if (version.actor !== actor || view.isHealthy(target)) return;
    const tally = tallyOf(view.replicas(slotOfRow(row)));
    const reachable = tally.members.reduce((mask, id) => (view.isHealthy(id) ? mask | tally.bitOf(id) : mask), 0);
    if (tally.isQuorum(reachable)) return;
    this.isolated.set(version.stamp, (this.downSinceMs.get(view.nameOf(target)) ?? this.startMs) - UNNOTICED_MS);
    if (this.isolated.size > MAX_ISOLATED) this.isolated.delete(this.isolated.keys().next().value as number);
  }

  /**
   * Delivers a hint. If last-write-wins then discards a write, either the hint's or one at the replica, that write is
   * recorded for KV.LEDGER. `isWeak` says whether the hint is of an eventual write.
   */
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

  /**
   * Called when the replica `to` has refused a hint because it has a newer version. Checks whether the hinted write has
   * really lost to a later write, and if so may record it for KV.LEDGER. The check compares the versions at which the
   * value was last modified, because a no-op write raises a row's version without changing its value.
   */
  private async checkRefused(to: MemberId, { row, value: state }: Hint, isWeak: boolean): Promise<void> {
    const { view, ledger, stateAt, peers } = this.deps;
    if (state === undefined || ledger.has(row, modifiedOf(state))) return;
    const winner = modifiedOf(await stateAt(to, row));
    if (compareVersions(winner, modifiedOf(state)) <= 0) return;
    const loss = { row, state, winner, isWeak };
    const member = memberWithActor(view.topology, winner.actor);
    let isListed = false;
    if (member === view.self) isListed = winner.actor !== modifiedOf(state).actor && this.listIfIsolated(loss);
    else if (member !== undefined && view.supports(member, 'lost-writes')) {
      const report = { ...loss, state: state.subarray(0, MAX_LEDGER_BYTES) };
      isListed = (await peers.ask(member, LOST_WRITE, report)) === true;
    }
    if (!isListed && isWeak) this.list(loss);
  }

  listIfIsolated(loss: Loss): boolean {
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
