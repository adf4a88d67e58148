/**
 * Delivers the hint for a large collection. Such a hint does not hold the elements (missed-writes.ts), so the currently
 * chosen version is read and sent. For a collection above `RowCopies.resendLimit` only the version is sent, which
 * makes the replica copy the collection in parts (replica/row-copies.ts). While a complete collection is being
 * delivered, writes to the row wait. Otherwise each delta would again find the replica one version behind.
 *
 * Invariants: a row's writes wait for one delivery at a time, and for at most `MAX_WAIT_MS`. They then continue in
 * order. The delivery's own read, and any no-op write that it needs, do not wait.
 */

import { must } from '../../util/assert.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Env } from '../../env/env.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, ReplicaAnswer } from '../register/replica-message.ts';
import { MAX_CHANGES, PHASE_TIMEOUT_MS } from '../register/register-limits.ts';
import { isSendable } from '../../keyspace/state/row-delta.ts';
import { type Answered, REFUSED } from './replica-asks.ts';
import type { ElementsSent, ReadDone, ReadOutcome, RowTask } from './row-tasks.ts';

/**
 * The longest time that a row's writes wait for a hint delivery. It allows one phase timeout for each of three steps:
 * finishing the writes in progress, reading the row, and sending it.
 */
const MAX_WAIT_MS = 3 * PHASE_TIMEOUT_MS + 500;

/** How often a hint delivery checks whether the row's writes in progress have finished. */
const IDLE_POLL_MS = 2;

export interface CatchUpDeps {
  readonly timers: Pick<Env['timers'], 'after'>;
  nowMs(): number;
  patienceMs(member: MemberId): number;
  /** Whether the row has writes in progress. */
  isAtWork(row: RowName): boolean;
  /** Whether the state is a collection above `RowCopies.resendLimit`, which replicas copy in parts. */
  isCopied(state: Uint8Array | undefined): boolean;
  read(row: RowName, elements: ElementsSent, done: ReadDone): void;
  deliver(to: MemberId, request: AcceptRequest<Uint8Array>, answered: Answered): void;
}

export class RowCatchUp {
  private readonly deps: CatchUpDeps;
  private readonly waiting = new Map<RowName, (() => void)[]>();

  constructor(deps: CatchUpDeps) {
    this.deps = deps;
  }

  /** Whether the writes of any row are being held back. */
  get isBusy(): boolean {
    return this.waiting.size > 0;
  }

  /**
   * Returns true if the write must wait because a hint for its row is being delivered. `change` is then called when the
   * write may start. If too many writes are already waiting, the task fails with `overloaded` instead.
   */
  holdsBack(row: RowName, task: RowTask, change: () => void): boolean {
    const waiting = this.waiting.get(row);
    if (waiting === undefined) return false;
    if (waiting.length >= MAX_CHANGES) task.done({ kind: 'overloaded' });
    else waiting.push(change);
    return true;
  }

  /** Sends the row's currently chosen version to the replica `to`, in place of the hint. Calls `answered` once. */
  deliver(to: MemberId, { row, value }: AcceptRequest<Uint8Array>, answered: Answered): void {
    if (this.deps.isCopied(value)) this.deliverName(to, row, answered);
    else this.deliverWhole(to, row, answered);
  }

  /**
   * Sends the collection's chosen version without its elements. The replica then copies the collection in parts, and
   * accepts the version once it has the elements.
   */
  private deliverName(to: MemberId, row: RowName, answered: Answered): void {
    const { deps } = this;
    const found = (outcome: ReadOutcome): void => {
      if (outcome.kind !== 'done') answered(REFUSED);
      else if (deps.isCopied(outcome.state)) deps.deliver(to, acceptOf(row, outcome), answered);
      else this.deliverWhole(to, row, answered);
    };
    deps.read(row, 'none', found);
  }

  private deliverWhole(to: MemberId, row: RowName, answered: Answered): void {
    const { deps } = this;
    if (this.waiting.has(row)) {
      answered(REFUSED);
      return;
    }
    this.waiting.set(row, []);
    let isHolding = true;
    let isOver = false;
    const release = (): void => {
      if (!isHolding) return;
      isHolding = false;
      const waiting = must(this.waiting.get(row), 'a row must have one hint delivery at a time');
      this.waiting.delete(row);
      for (const run of waiting) run();
    };
    const over = (answer: ReplicaAnswer<Uint8Array>): void => {
      if (isOver) return;
      isOver = true;
      longest.cancel();
      release();
      answered(answer);
    };
    const longest = deps.timers.after(MAX_WAIT_MS, () => over(REFUSED));
    const untilMs = deps.nowMs() + PHASE_TIMEOUT_MS;
    const found = (outcome: ReadOutcome): void => {
      if (outcome.kind !== 'done' || !isSendable(outcome.state)) over(REFUSED);
      else {
        // Clients must not wait for a replica that is late.
        deps.timers.after(Math.ceil(2 * deps.patienceMs(to)), release);
        deps.deliver(to, acceptOf(row, outcome), over);
      }
    };
    const whenIdle = (): void => {
      if (deps.isAtWork(row) && deps.nowMs() < untilMs) deps.timers.after(IDLE_POLL_MS, whenIdle);
      else deps.read(row, 'whole', found);
    };
    whenIdle();
  }
}

function acceptOf(row: RowName, { version, state }: Extract<ReadOutcome, { kind: 'done' }>): AcceptRequest<Uint8Array> {
  return { kind: 'accept', row, ballot: version, value: state, next: version };
}
