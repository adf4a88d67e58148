/** Finds out how much of a line each path could take, for `route` (route.ts). It changes nothing. */

import type { MemberId } from '../../cluster/member.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { Line, Queued } from './pipeline-order.ts';
import type { LeaseAddress } from '../../repl/lease/round-work.ts';
import { isScript } from '../cluster-plan.ts';

/** The most keys, and the most bytes of arguments, that a line puts into a batch. */
const MAX_KEYS = 1_024;
const MAX_ARGUMENT_BYTES = 1 << 20;

/** The most scripts in one transaction. A typical script of a job queue blocks the event loop for about 0.2 ms. */
const MAX_SCRIPTS = 25;
/** A round stops when its time is up, and the scripts that it has left out are sent again. */
const MAX_RELAYED_SCRIPTS = 64;

/** So many commands of a line show whether a lease would help it. */
const SAMPLED_COMMANDS = 16;

/** A batch starts no further command after this much processor time. */
export const MAX_WORK_US = 20_000;

export interface PlanView {
  leaseholderOf(row: RowName): MemberId | undefined;
  mayClaim(row: RowName, writes: boolean): boolean;
  isBusy(row: RowName): boolean;
  mayTransact(queued: Queued): boolean;
  mayRelay(queued: Queued, lease: LeaseAddress): boolean;
}

export interface BatchPlan {
  /** `reads` and `leased-reads` write nothing. The latter has keys under a lease. */
  readonly kind: 'reads' | 'leased-reads' | 'writes';
  /** The number of commands. */
  readonly count: number;
}

export function isWithin(rows: readonly RowName[], lease: LeaseAddress): boolean {
  return rows.every((row) => lease.has(slotOfRow(row)));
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

/** Writes of one busy key travel to its coordinator together. */
export function oneWriteLength(waiting: readonly Queued[], view: PlanView): number {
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

export function planClaims(waiting: readonly Queued[], maxLength: number, view: PlanView): BatchPlan {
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
  return { kind, count };
}

/** Returns how many commands the lease can run as one request. Reads with no write among them need no round. */
export function relayLength(waiting: readonly Queued[], lease: LeaseAddress, view: PlanView): number {
  const size = new Size();
  let writes = false;
  let length = 0;
  for (const each of waiting) {
    if (!each.mayRelay || !isWithin(each.rows, lease) || !view.mayRelay(each, lease)) break;
    const fits = size.takes(each) && size.scripts <= MAX_RELAYED_SCRIPTS && length < MAX_KEYS;
    if (!fits && length > 0) break;
    writes ||= each.writes;
    length++;
  }
  return writes ? length : 0;
}

/** A transaction ends with the last command that needs one. */
export function transactionLength(waiting: readonly Queued[], view: PlanView): number {
  const first = waiting[0] as Queued;
  if (waiting.length === 1 || !first.mayTransact || !first.needsTransaction) return 0;
  const size = new Size();
  const keys = new Set(first.rows);
  let length = 0;
  for (const [i, each] of waiting.entries()) {
    if (!each.mayTransact || !size.takes(each) || size.scripts > MAX_SCRIPTS || !view.mayTransact(each)) break;
    if (each.isLocal) continue;
    // Scripts on unrelated keys stay apart, so that each can run where its keys are, and can get a lease there.
    if (size.scripts > 0 && !each.rows.some((row) => keys.has(row))) break;
    for (const row of each.rows) keys.add(row);
    if (each.needsTransaction) length = i + 1;
  }
  return length;
}

class Size {
  scripts = 0;
  private keys = 0;
  private bytes = 0;

  /** Adds a command, and returns false if the batch must end before it. */
  takes({ rows, call }: Queued): boolean {
    if (call.group !== undefined) {
      for (const { command, args } of call.group.calls) {
        this.bytes += args.byteLength;
        if (isScript(command)) this.scripts++;
      }
    } else if (isScript(call.command)) this.scripts++;
    this.keys += rows.length;
    this.bytes += call.args.byteLength;
    return this.keys <= MAX_KEYS && this.bytes <= MAX_ARGUMENT_BYTES;
  }
}
