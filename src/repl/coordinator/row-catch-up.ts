/**
 * Brings a collection to an owner that is behind. Its hint is only its name (missed-writes.ts), so what is chosen at
 * delivery is what is sent: the whole collection, or if that is large only its version, which makes the owner copy it
 * (row-copies.ts). Changes of the row wait meanwhile: otherwise each would find the owner one version behind again
 * (row-delta.ts).
 *
 * Invariants: a row's changes wait for one delivery at a time, and for `MAX_WAIT_MS` at most; then they go on in
 * their order. The read that begins a delivery, and the change that settles it, do not wait.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { Env } from '../../env/env.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, OwnerAnswer } from '../register/owner-message.ts';
import { MAX_CHANGES, PHASE_TIMEOUT_MS } from '../register/register-limits.ts';
import { isSendable } from '../../keyspace/state/row-delta.ts';
import { type Answered, REFUSED } from './owner-asks.ts';
import type { ElementsSent, ReadDone, ReadOutcome, RowTask } from './row-tasks.ts';

/** For changes under way, one read and the delivery. */
const MAX_WAIT_MS = 3 * PHASE_TIMEOUT_MS + 500;

/** How often to check whether the changes under way are done. */
const IDLE_POLL_MS = 2;

export interface CatchUpDeps {
  readonly timers: Pick<Env['timers'], 'after'>;
  nowMs(): number;
  /** Whether changes of the row are under way. */
  isAtWork(row: RowName): boolean;
  /** As `RowCopies.isCopied`. */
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

  /** Whether changes of some row wait. */
  get isBusy(): boolean {
    return this.waiting.size > 0;
  }

  /**
   * Whether the row's changes have to wait: then `change` is called once it may begin, or the task fails if too many
   * wait.
   */
  holdsBack(row: RowName, task: RowTask, change: () => void): boolean {
    const waiting = this.waiting.get(row);
    if (waiting === undefined) return false;
    if (waiting.length >= MAX_CHANGES) task.done({ kind: 'overloaded' });
    else waiting.push(change);
    return true;
  }

  /** `answered` is called once. */
  deliver(to: MemberId, { row, value }: AcceptRequest<Uint8Array>, answered: Answered): void {
    if (this.deps.isCopied(value)) this.deliverName(to, row, answered);
    else this.deliverWhole(to, row, answered);
  }

  /** Has the owner copy a large collection; it takes the version once it has the elements. */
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
    let isOver = false;
    const over = (answer: OwnerAnswer<Uint8Array>): void => {
      if (isOver) return;
      isOver = true;
      longest.cancel();
      const waiting = this.waiting.get(row) ?? [];
      this.waiting.delete(row);
      for (const run of waiting) run();
      answered(answer);
    };
    const longest = deps.timers.after(MAX_WAIT_MS, () => over(REFUSED));
    const untilMs = deps.nowMs() + PHASE_TIMEOUT_MS;
    const found = (outcome: ReadOutcome): void => {
      if (outcome.kind !== 'done' || !isSendable(outcome.state)) over(REFUSED);
      else deps.deliver(to, acceptOf(row, outcome), over);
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
