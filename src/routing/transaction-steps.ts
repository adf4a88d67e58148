/**
 * Takes each step of two-phase commit, such as locking a key, to the node that proposes it (route.ts).
 *
 * A step on an uncontended key is a direct write at any replica, like a short SET. Every other step goes to the key's
 * coordinator, because requests wait for locks there. A request that has found the key locked has thereby reserved the
 * key for the coordinator (coordinator/fast-path.ts). So the replicas refuse a direct step that would overtake it, or
 * that would remove the lock without waking it.
 */

import { utf8 } from '../util/bytes.ts';
import type { Answer } from '../cluster/bus.ts';
import { METHOD_FAILED } from '../cluster/bus-method.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import { type Env, tickEnd } from '../env/env.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import { LearnerReply } from '../repl/coordinator/learner-reply.ts';
import { onlyLearner } from '../repl/coordinator/row-tasks.ts';
import type { Forwarder } from '../repl/forwarding/forward.ts';
import type { ChangeOutcome } from '../repl/register/register-deps.ts';
import type { LockWaiters } from '../repl/transactions/lock-waiters.ts';
import type { RowOp, RowOpResult } from '../repl/transactions/row-op.ts';
import { decodeRowOp, encodeRowOp } from '../repl/transactions/row-op-codec.ts';
import { NOT_BEGUN } from './codecs/forward-codec.ts';
import { route, type RouteView } from './route.ts';
import { answerTo, OpTask, type OpTaskDeps } from './row-op-task.ts';

export interface TransactionStepsOptions {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly coordinator: Coordinator;
  readonly forwarder: Forwarder;
  readonly routeView: RouteView;
  readonly view: Pick<ClusterView, 'supports'>;
  readonly waiters: LockWaiters;
}

export class TransactionSteps implements OpTaskDeps {
  readonly coordinator: Coordinator;
  readonly waiters: LockWaiters;
  readonly clock: Env['clock'];
  private readonly options: TransactionStepsOptions;
  /** The steps that will start at the end of this tick. */
  private soon: OpTask[] = [];

  constructor(options: TransactionStepsOptions) {
    this.options = options;
    this.coordinator = options.coordinator;
    this.waiters = options.waiters;
    this.clock = options.env.clock;
  }

  /** Carries out a step for this node, at most once. */
  run(row: RowName, op: RowOp, deadlineMs: number, ended: (outcome: ChangeOutcome<RowOpResult>) => void): void {
    this.startSoon(new OpTask(this, { row, op, deadlineMs, ended }));
  }

  /** Serves a step that another node has forwarded in `epoch`. `advertise` tells that node of a lease on the step's slot. */
  serve(payload: Uint8Array, epoch: number, answer: Answer, advertise: (slot: number) => void): void {
    let request: ReturnType<typeof decodeRowOp>;
    try {
      request = decodeRowOp(Buffer.from(payload));
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      answer(utf8(thrown.message), METHOD_FAILED);
      return;
    }
    const { row, op, leftMs, asker: learner } = request;
    const { coordinator } = this;
    advertise(slotOfRow(row));
    if (!this.options.forwarder.takesForwarded(slotOfRow(row), epoch)) {
      answer(NOT_BEGUN);
      return;
    }
    const asked = new LearnerReply(coordinator.notChosen);
    asked.answer = answer;
    const ended = (outcome: ChangeOutcome<RowOpResult>): void => {
      if (!asked.isTold || outcome.kind !== 'done') asked.end(answerTo(op, outcome));
    };
    const task = new OpTask(this, { row, op, deadlineMs: coordinator.nowMs() + leftMs, ended });
    task.learners = onlyLearner(learner);
    task.asked = asked;
    this.startSoon(task);
  }

  /** Resolves when all steps so far have been started. */
  async started(): Promise<void> {
    if (this.soon.length > 0) await tickEnd(this.options.env.timers);
  }

  /**
   * Queues a step until the end of the tick. Several steps on one key then go to its coordinator together, so that one
   * ACCEPT unlocks the key for one transaction and locks it for the next.
   */
  startSoon(task: OpTask): void {
    if (this.soon.push(task) === 1) this.options.env.timers.atTickEnd(this.startAll);
  }

  private readonly startAll = (): void => {
    const tasks = this.soon;
    this.soon = [];
    const steps = new Map<RowName, number>();
    for (const { row } of tasks) steps.set(row, (steps.get(row) ?? 0) + 1);
    const sharing: OpTask[] = [];
    for (const task of tasks) {
      if (steps.get(task.row) === 1) this.followRoute(task);
      else sharing.push(task);
    }
    if (sharing.length === 0) return;
    this.coordinator.together(() => {
      for (const task of sharing) this.fallBack(task);
    });
  };

  private followRoute(task: OpTask): void {
    const { forwarder, routeView, view } = this.options;
    const { row, deadlineMs } = task;
    const { path, forwardTo } = route(task, routeView);
    // A step that another node has forwarded is never forwarded again.
    const mayForward = task.asked === undefined;
    if (path === 'fast-path') this.writeDirectly(task);
    else if (forwardTo === undefined || !mayForward) task.runInLine();
    else {
      const leftMs = deadlineMs - this.coordinator.nowMs();
      const payload = encodeRowOp(row, task.opFor(forwardTo, view), leftMs, forwarder.learnerFor(slotOfRow(row)));
      forwarder.forward(forwardTo, row, payload, task, deadlineMs);
    }
  }

  /** Tries the fast path. If the key is merely not in memory, tries once more after it has been read. */
  private writeDirectly(task: OpTask, mayFetch = true): void {
    const { coordinator } = this;
    const { row, deadlineMs } = task;
    if (!this.waiters.has(row) && coordinator.changeDirectly(row, task, deadlineMs)) return;
    const fetched = mayFetch ? coordinator.fetchForDirect(row) : undefined;
    if (fetched === undefined) this.fallBack(task);
    else void fetched.then(() => this.writeDirectly(task, false));
  }

  /** Routes the step again, without the fast path. Requires: the step has had no effect so far. */
  fallBack(task: OpTask): void {
    task.isFastPathDeclined = true;
    this.followRoute(task);
  }
}
