/**
 * A parcel at the leaseholder, from its arrival to its answer. It may come from this node or from another.
 *
 * Invariants:
 * - A parcel takes effect in at most one round, and is answered only when that is chosen. A learner may get the answer
 *   earlier, together with the version that it must accept first.
 * - A parcel with an id and an expiry (repl/forwarding/tracked-request.ts) runs only under a version between the two,
 *   and in a journal that its origin would search. One receipt in that journal's lineage has all its replies.
 */

import type { Answer } from '../../cluster/bus.ts';
import type { MemberId } from '../../cluster/member.ts';
import { hasAnnouncements } from '../../dispatch/effects/publisher.ts';
import { journalRowOf, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { LearnerReply } from '../../repl/coordinator/learner-reply.ts';
import { listOfRuns, type OwnRun } from '../../repl/forwarding/own-runs.ts';
import { encodePostponed, mayRunAt, NOT_EXPIRED, type TrackedRequest } from '../../repl/forwarding/tracked-request.ts';
import type { RoundRows } from '../../repl/lease/round-rows.ts';
import { type RoundWork, SEVERAL_SLOTS, type Wait, type WorkOutcome } from '../../repl/lease/round-work.ts';
import type { RunReceipt } from '../../repl/lineage/edge-recorder.ts';
import { MAX_RECEIPT_REPLY_BYTES } from '../../repl/lineage/edge.ts';
import { keyIndexes } from '../../commands/table.ts';
import { slotOf } from '../../schema/slot.ts';
import type { RowCommand } from '../row-handler.ts';
import { assert } from '../../util/assert.ts';
import type { RunDeps } from '../client-command.ts';
import { findOwnOutcome } from '../own-outcome.ts';
import {
  commandsIn,
  encodeParcelAnswer,
  encodeParcelFailure,
  type Parcel,
  type ParcelAnswer,
  type ParcelFailure,
} from './parcel-codec.ts';
import { ParcelRun } from './parcel-run.ts';

/** The largest share of its remaining time that a parcel spends waiting for a locked key. */
const LOCK_WAIT_SHARE = 0.2;
/**
 * How often a parcel may start again because it needed data from disk. Each time costs a round of the lease, whereas
 * outside the lease a command waits only for the disk.
 */
const MAX_LOADS = 16;

type Deps = Pick<RunDeps, 'coordinator' | 'forwarder' | 'handler' | 'server'>;
type Ended = (answer: ParcelAnswer | ParcelFailure) => void;

/** A callback of this node, or the request of another. */
export type Sender = Ended | { readonly answer: Answer; readonly tracked: TrackedRequest | undefined };

export class HeldParcel implements RoundWork {
  readonly slot: number;
  readonly origin: MemberId;
  readonly learner: MemberId;
  readonly deadlineMs: number;
  readonly commands: number = 0;
  readonly transactions: number = 0;
  readonly plainCommands: number = 0;
  private readonly deps: Deps;
  private readonly parcel: Parcel;
  private readonly sender: Ended | LearnerReply;
  private readonly tracked: TrackedRequest | undefined = undefined;
  /** Undefined if the last round could not take the parcel. `encoded` then says so. */
  private last: ParcelRun | undefined = undefined;
  private encoded: Uint8Array | undefined = undefined;
  private proposals: OwnRun<ParcelRun> | undefined = undefined;
  private lockedUntilMs = Infinity;
  private loads = 0;
  private isOver = false;

  constructor(deps: Deps, parcel: Parcel, sender: Sender) {
    this.deps = deps;
    this.parcel = parcel;
    this.slot = slotOfRow(parcel.row);
    this.origin = parcel.origin;
    this.learner = parcel.learner;
    this.deadlineMs = deps.coordinator.nowMs() + parcel.leftMs;
    for (const { isTransaction, steps } of parcel.requests) {
      const commands = commandsIn(steps);
      if (isTransaction) this.transactions++;
      else this.plainCommands += commands;
      this.commands += commands;
    }
    if (typeof sender === 'function') this.sender = sender;
    else {
      this.tracked = sender.tracked;
      const toLearner = deps.forwarder.passed?.senderFor(sender.tracked, parcel.learner, parcel.row);
      this.sender = new LearnerReply(deps.coordinator.notChosen, toLearner);
      this.sender.answer = sender.answer;
    }
  }

  *slotsOfTransactions(): Iterable<number> {
    for (const { isTransaction, steps } of this.parcel.requests) {
      if (!isTransaction) continue;
      for (const step of steps) {
        const slots = new Set(step.flatMap(declaredSlots));
        if (slots.size > 1) yield SEVERAL_SLOTS;
        else yield* slots;
      }
    }
  }

  run(rows: RoundRows): Wait | undefined {
    assert(!this.isOver, 'a parcel that has been answered does not run again');
    const { coordinator, handler } = this.deps;
    const mayLoad = this.loads < MAX_LOADS && this.last?.hasFailedLoad !== true;
    this.last = undefined;
    this.encoded = this.postponement(rows);
    if (this.encoded !== undefined) return undefined;
    const maxAnswerBytes = this.sender instanceof LearnerReply ? MAX_RECEIPT_REPLY_BYTES : Infinity;
    const mayAwaitLock = this.lockedUntilMs === Infinity || coordinator.nowMs() < this.lockedUntilMs;
    const { requests, isCompact } = this.parcel;
    const run = new ParcelRun(handler, rows, requests, { maxAnswerBytes, isCompact, mayAwaitLock, mayLoad });
    this.last = run;
    if (!run.isEmpty) return undefined;
    if (run.loads.length > 0) {
      this.loads++;
      return Promise.all(run.loads);
    }
    const nowMs = coordinator.nowMs();
    const waitMs = Math.min(rows.deps.lockWaitMs(), LOCK_WAIT_SHARE * (this.deadlineMs - nowMs));
    if (this.lockedUntilMs === Infinity) this.lockedUntilMs = nowMs + waitMs;
    return { lockedUntilMs: this.lockedUntilMs };
  }

  /** Returns the answer for a parcel whose origin could not find it in this round. */
  private postponement({ version, deps: { home } }: RoundRows): Uint8Array | undefined {
    const { tracked } = this;
    if (tracked === undefined) return undefined;
    if (!mayRunAt(tracked, version.stamp)) return encodePostponed(this.deps.coordinator.newestStamp);
    return home === tracked.anchor || home === this.slot ? undefined : encodePostponed(NOT_EXPIRED);
  }

  proposed({ version: modified, deps: { home } }: RoundRows): RunReceipt | undefined {
    const { last: result, tracked, proposals: earlier } = this;
    if (result === undefined) return undefined;
    const coveredRow = this.parcel.row;
    this.proposals = { register: journalRowOf(home), coveredRow, modified, isTraceable: true, result, earlier };
    return tracked && { origin: tracked.origin, id: tracked.id, answer: this.encode(), publishes: false };
  }

  /** Notifications must be published before their client is answered. */
  tellLearner(version: Version, home: number): void {
    const { last, sender } = this;
    if (last !== undefined && sender instanceof LearnerReply && !this.announces(last))
      sender.tellLearner(version, () => this.encode(), home);
  }

  end(outcome: WorkOutcome): void {
    assert(!this.isOver, 'a parcel is answered once');
    this.isOver = true;
    const { last, sender } = this;
    if (outcome === 'chosen') {
      if (last !== undefined) this.announce(last);
      if (!(sender instanceof LearnerReply)) sender(last as ParcelRun);
      else if (!sender.isTold) sender.end(this.encode());
    } else if (outcome !== 'uncertain') this.fail(outcome);
    else if (this.proposals === undefined) this.fail('unleased');
    else void this.findOutcome(this.proposals);
  }

  /** Another node finds its answer by itself, but only this node has the events to announce. */
  private async findOutcome(proposals: OwnRun<ParcelRun>): Promise<void> {
    const { sender, deps } = this;
    if (sender instanceof LearnerReply) {
      this.fail('uncertain');
      if (listOfRuns(proposals).every(({ result }) => !this.announces(result))) return;
    }
    const found = await findOwnOutcome(deps, proposals, this.deadlineMs);
    if (typeof found === 'object') this.announce(found.result);
    if (sender instanceof LearnerReply) return;
    sender(typeof found === 'object' ? found.result : found === 'again' ? 'unleased' : found);
  }

  private announces({ results }: ParcelRun): boolean {
    return results.some(({ steps }) => steps.some((ran) => hasAnnouncements(ran, this.parcel.isCompact)));
  }

  private announce({ results }: ParcelRun): void {
    for (const { steps } of results)
      for (const ran of steps) this.deps.server.publisher.announce(ran, this.parcel.isCompact);
  }

  private fail(failure: ParcelFailure): void {
    if (this.sender instanceof LearnerReply) this.sender.end(encodeParcelFailure(failure));
    else this.sender(failure);
  }

  private encode(): Uint8Array {
    return (this.encoded ??= encodeParcelAnswer(this.last as ParcelRun, this.parcel.isCompact));
  }
}

function declaredSlots({ command, args }: RowCommand): number[] {
  return keyIndexes(command, args).map((i) => slotOf(args.bytes, args.starts[i] as number, args.ends[i] as number));
}
