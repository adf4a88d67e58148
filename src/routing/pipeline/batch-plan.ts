/** Chooses how the front of a line runs: alone, as a batch with claims, or as one transaction. It changes nothing. */

import type { MemberId } from '../../cluster/member.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { isScript } from '../local-transaction.ts';
import { callsOf, type Line, type Queued } from './pipeline-order.ts';

/** The most keys, and the most bytes of arguments, that a line puts into a batch. */
const MAX_KEYS = 1_024;
const MAX_ARGUMENT_BYTES = 1 << 20;

/** The most scripts in one transaction. A typical script of a job queue blocks the event loop for about 0.2 ms. */
const MAX_SCRIPTS = 25;

/** So many commands of a line show whether a lease would help it. */
const SAMPLED_COMMANDS = 16;

/** A batch starts no further command after this much processor time. */
export const MAX_WORK_US = 20_000;

export interface PlanView {
  leaseholderOf(row: RowName): MemberId | undefined;
  mayClaim(row: RowName, writes: boolean): boolean;
  isBusy(row: RowName): boolean;
  mayTransact(queued: Queued): boolean;
}

export interface BatchPlan {
  /**
   * `reads` and `leased-reads` write nothing. The latter has keys under a lease.
   * `one-write` has writes of one busy key, which travel to its coordinator together.
   */
  readonly kind: 'alone' | 'reads' | 'leased-reads' | 'writes' | 'transaction' | 'one-write';
  /** The number of commands. */
  readonly count: number;
}

const ALONE: BatchPlan = { kind: 'alone', count: 1 };

export function planBatch({ waiting, maxLength }: Pick<Line, 'waiting' | 'maxLength'>, view: PlanView): BatchPlan {
  const count = transactionLength(waiting, view);
  if (count > 1) return { kind: 'transaction', count };
  const writes = oneWriteLength(waiting, view);
  return writes > 1 ? { kind: 'one-write', count: writes } : planClaims(waiting, maxLength, view);
}

/**
 * If a busy key makes the front of the line run ahead of writes of other keys, returns the slots of the commands that a
 * lease would run together. Writes of that key alone need no lease, because its coordinator combines them.
 */
export function contendedSlots(waiting: readonly Queued[], view: PlanView): ReadonlySet<number> | undefined {
  const { call, writes } = waiting[0] as Queued;
  const busy = call.row;
  if (!writes || busy === undefined || !view.isBusy(busy) || view.leaseholderOf(busy) !== undefined) return undefined;
  const slots = new Set<number>();
  let writesOthers = false;
  for (const each of waiting.slice(0, SAMPLED_COMMANDS)) {
    if (!each.mayTransact || !view.mayTransact(each)) break;
    for (const row of each.rows) slots.add(slotOfRow(row));
    writesOthers ||= each.writes && each.call.row !== busy;
  }
  return writesOthers ? slots : undefined;
}

function oneWriteLength(waiting: readonly Queued[], view: PlanView): number {
  const { row } = (waiting[0] as Queued).call;
  if (row === undefined || !view.isBusy(row)) return 0;
  const size = new Size();
  const fits = (each: Queued): boolean =>
    (each.call.row === row || each.isLocal) &&
    isShortWrite(each) &&
    each.mayTransact &&
    size.takes(each) &&
    view.mayTransact(each);
  const length = waiting.findIndex((each) => !fits(each));
  return length < 0 ? waiting.length : length;
}

/** Whether it is a write such as INCR, HSET or LPUSH. Many of these together neither take long nor have a long reply. */
function isShortWrite({ call: { command, args, group }, writes, isLocal }: Queued): boolean {
  if (group !== undefined)
    return (writes || isLocal) && group.calls.every((call) => call.command.flags.includes('fast'));
  if (command.isPlainWithTwo === true) return args.count === 3;
  return command.flags.includes('fast') && command.flags.includes('denyoom');
}

/** Returns how many commands a chain could take. Their replicas find out whether the keys are leased or busy. */
export function chainLength({ waiting, maxLength }: Pick<Line, 'waiting' | 'maxLength'>): number {
  const size = new Size();
  const length = waiting.findIndex((each, i) => i === maxLength || !each.mayClaim || !size.takes(each));
  return length < 0 ? waiting.length : length;
}

function planClaims(waiting: readonly Queued[], maxLength: number, view: PlanView): BatchPlan {
  const size = new Size();
  let kind: BatchPlan['kind'] = 'reads';
  let count = 0;
  let mayWrite = true;
  for (const each of waiting) {
    const { rows, writes } = each;
    let fits = count < maxLength && each.mayClaim && size.takes(each);
    let isLeased = false;
    let isBusy = false;
    for (let i = 0; fits && i < rows.length; i++) {
      const row = rows[i] as RowName;
      fits = view.mayClaim(row, writes);
      isLeased ||= view.leaseholderOf(row) !== undefined;
      isBusy ||= view.isBusy(row);
    }
    // Only a batch that writes nothing can read keys that are leased, busy or locked.
    mayWrite &&= !isLeased && !isBusy && (writes || each.failures < 2);
    if (!fits || (!mayWrite && (writes || kind === 'writes'))) break;
    if (writes || isLeased) kind = writes ? 'writes' : 'leased-reads';
    count++;
  }
  return count === 0 ? ALONE : { kind, count };
}

/**
 * Under one lease, a transaction costs one round and no locks, so it takes all that it can. Otherwise it ends with the
 * last command that needs one.
 */
function transactionLength(waiting: readonly Queued[], view: PlanView): number {
  const first = waiting[0] as Queued;
  if (waiting.length === 1 || !first.mayTransact) return 0;
  const leaseholder = view.leaseholderOf(first.rows[0] as RowName);
  const isLeased = ({ rows }: Queued): boolean =>
    leaseholder !== undefined && rows.every((row) => view.leaseholderOf(row) === leaseholder);
  const hasLease = isLeased(first);
  if (!hasLease && !first.needsTransaction) return 0;
  const size = new Size();
  const keys = new Set(first.rows);
  let scripts = 0;
  let length = 0;
  for (const [i, each] of waiting.entries()) {
    for (const { command } of callsOf(each.call)) if (isScript(command)) scripts++;
    if (!each.mayTransact || scripts > MAX_SCRIPTS || !size.takes(each) || !view.mayTransact(each)) break;
    if (each.isLocal) continue;
    // Scripts on unrelated keys stay apart, so that each can run where its keys are, and can get a lease there.
    if (hasLease ? !isLeased(each) : scripts > 0 && !each.rows.some((row) => keys.has(row))) break;
    for (const row of each.rows) keys.add(row);
    if (hasLease ? each.writes || length > 0 : each.needsTransaction) length = i + 1;
  }
  return length;
}

class Size {
  private keys = 0;
  private bytes = 0;
  private publishes = false;

  /** Adds a command, and returns false if the batch must end before it. */
  takes({ rows, call }: Queued): boolean {
    // The messages of scripts are published first, and would overtake that of an earlier PUBLISH.
    if (this.publishes && call.hasTrait?.('PUBLISHES') === true) return false;
    if (call.group !== undefined) {
      this.publishes ||= call.group.publishes;
      for (const { args } of call.group.calls) this.bytes += args.byteLength;
    }
    this.keys += rows.length;
    this.bytes += call.args.byteLength;
    return this.keys <= MAX_KEYS && this.bytes <= MAX_ARGUMENT_BYTES;
  }
}
