/**
 * Lets a replica serve reads and writes below quorum while it cannot change its rows without a majority.
 *
 * A replica needs a majority to change its rows in two cases: the row's slot is under a lease, whose journal only a
 * majority can close, or the replica is recovering the slot. An eventual write must still succeed, so the replica
 * *parks* the write, by storing it as a hint addressed to itself. Hinted handoff applies the parked write later, like
 * any delayed write.
 *
 * ```
 * write   there is no journal, or it closes in time          The replica accepts the write as usual.
 *         it stays open, or the slot is recovering           The write is parked, and acknowledged once it is durable.
 * read    a parked write is newer than the row               The replica returns the parked write.
 *         the row is in a journal entry of unknown outcome   If one replica is enough, it returns the row without it.
 * ```
 *
 * Invariant: only requests marked `isEventual` see a parked write or cause one. The leaseholder and all quorum
 * operations use only the rows, so parked writes do not affect their guarantees.
 */

import { assert } from '../../util/assert.ts';
import { copyOf } from '../../util/bytes.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { Timers } from '../../env/env.ts';
import type { Answered, Replica } from '../replica/replica.ts';
import type { BallotClock } from '../register/acceptor.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, ReplicaRequest, ReadRequest } from '../register/replica-message.ts';
import { hasHealthyMajority } from '../register/quorum.ts';
import { compareVersions } from '../../keyspace/versions/version.ts';
import type { Hints } from './hints.ts';
import type { KeepHint } from '../coordinator/missed-writes.ts';

/**
 * How long a request below quorum waits for a lease's journal to close before this replica answers it anyway. Closing
 * takes about three round trips if a majority is reachable.
 */
const JOURNAL_WAIT_MS = 100;

const ACCEPTED = { kind: 'accepted' } as const;
const REFUSED = { kind: 'unable', reason: 'refused' } as const;

export interface ParkedWritesOptions {
  readonly timers: Pick<Timers, 'after'>;
  readonly view: Pick<ClusterView, 'self' | 'replicas' | 'isHealthy'>;
  readonly clock: BallotClock;
  readonly replica: Replica;
  readonly hints: Pick<Hints, 'looseVersion' | 'read'>;
  readonly keepHint: KeepHint;
}

export class ParkedWrites {
  private readonly options: ParkedWritesOptions;

  constructor(options: ParkedWritesOptions) {
    this.options = options;
  }

  /**
   * Returns whether the request must go through `ask`, because it may read or cause a *parked* write: an eventual write
   * that this replica stores as a hint to itself while the slot is leased or recovering. Other requests are answered in
   * the ordinary way.
   */
  concerns(request: ReplicaRequest<Uint8Array>): boolean {
    if (request.isEventual !== true) return false;
    const { replica, hints, view } = this.options;
    const slot = slotOfRow(request.row);
    if (!replica.journals.isFree(slot) || !replica.owns(slot)) return true;
    return request.kind === 'read' && hints.looseVersion(view.self, request.row) !== undefined;
  }

  /**
   * Handles a request below quorum, and calls `answer` once. The request's bytes need to be valid only during the call.
   */
  ask(request: ReplicaRequest<Uint8Array>, epoch: number, answer: Answered): void {
    assert(request.isEventual === true, 'only a request below quorum may see or cause a parked write');
    if (request.kind === 'accept') this.write(request, epoch, answer);
    else if (request.kind === 'read') this.read(request, epoch, answer);
    else this.options.replica.ask(request, epoch, answer);
  }

  private write(request: AcceptRequest<Uint8Array>, epoch: number, answer: Answered): void {
    const kept = { ...request, value: request.value === undefined ? undefined : copyOf(request.value) };
    const park = (): void => this.park(kept, answer);
    this.askBriefly(kept, epoch, park, (result) => {
      if (result.kind === 'unable') park();
      else answer(result);
    });
  }

  private park({ row, ballot, value }: AcceptRequest<Uint8Array>, answer: Answered): void {
    const { replica, view, clock, keepHint } = this.options;
    const mayPark = replica.isThere(slotOfRow(row)) && clock.observe(ballot.stamp);
    if (!mayPark || !keepHint(view.self, row, ballot, value, true)) {
      answer(REFUSED);
      return;
    }
    replica.whenAllDurable(() => answer(ACCEPTED));
  }

  private read(request: ReadRequest, epoch: number, answer: Answered): void {
    const { replica } = this.options;
    const found: Answered = (result) => this.showParked(request, result, answer);
    if (request.isAlone !== true) replica.ask(request, epoch, found);
    else this.askBriefly(request, epoch, () => replica.ask({ ...request, skipsPending: true }, epoch, found), found);
  }

  private showParked({ row }: ReadRequest, result: Parameters<Answered>[0], answer: Answered): void {
    const { hints, replica, view } = this.options;
    const parked = hints.looseVersion(view.self, row);
    if (result.kind !== 'held' || parked === undefined || compareVersions(parked, result.version) <= 0) {
      answer(result);
      return;
    }
    hints.read(view.self, row, (hint) => {
      if (hint === undefined || hint === 'refused') answer(result);
      else replica.whenAllDurable(() => answer({ kind: 'held', version: hint.version, value: hint.state }));
    });
  }

  /**
   * Passes the request to this node's replica, and its answer to `answered`. If the request waits too long for a
   * lease's journal to close, calls `instead` and ignores the answer.
   */
  private askBriefly(
    request: ReplicaRequest<Uint8Array>,
    epoch: number,
    instead: () => void,
    answered: Answered,
  ): void {
    const { replica, timers, view } = this.options;
    const slot = slotOfRow(request.row);
    const asked = { isOver: false };
    replica.ask(request, epoch, (result) => {
      if (asked.isOver) return;
      asked.isOver = true;
      answered(result);
    });
    if (asked.isOver || replica.journals.isFree(slot)) return;
    timers.after(hasHealthyMajority(view, slot) ? JOURNAL_WAIT_MS : 0, () => {
      if (asked.isOver) return;
      asked.isOver = true;
      instead();
    });
  }
}
