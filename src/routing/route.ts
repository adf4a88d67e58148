/**
 * Chooses the path of a write. All rules are in `route`, in order, and the first one that matches wins. Reasons for the
 * rules are in docs/design/routing.md.
 *
 * A route is based on what this node knows now, so a lower layer may still decline it. A declined write has had no
 * effect, and falls back as follows:
 *
 * ```
 * the fast path declines, or collides    routed again with `isFastPathDeclined`    ClientCommand.fallBack
 * a pending write cannot be stored       likewise, if a majority is reachable      ClientCommand.writePending
 * the chosen node does not start it      sent to the next healthy replica          Forwarder.declined
 * a lease declines it, or has ended      routed again without relaying             TransactionRunner, LineScheduler
 * ```
 *
 * A write can also move to a lease: if it reaches a node that has just acquired one, it runs under that lease.
 */

import type { MemberId } from '../cluster/member.ts';
import type { Args } from '../commands/args.ts';
import type { CommandRow } from '../commands/command.ts';
import { CommandError } from '../commands/errors.ts';
import { MAX_INLINE_BYTES } from '../keyspace/rows/head.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import { type Level, QUORUM } from '../repl/coordinator/level.ts';
import { MAX_DIRECT_BYTES } from '../repl/replica/own-proposals.ts';
import type { LeaseAddress } from '../repl/lease/round-work.ts';
import {
  type BatchPlan,
  isWithin,
  oneWriteLength,
  planClaims,
  type PlanView,
  relayLength,
  transactionLength,
} from './pipeline/batch-plan.ts';
import type { Line, Queued } from './pipeline/pipeline-order.ts';

/** A write with no more bytes of arguments is never sent in parts, so the view need not be asked. */
const SHORT_BYTES = MAX_INLINE_BYTES + 256;

/**
 * The most replicas that a key may have for the fast path, where this node and any one other replica must be a
 * majority.
 */
const MAX_FAST_PATH_REPLICAS = 3;

/** One command that writes one key. */
export interface CommandWrite {
  readonly kind: 'command';
  readonly row: RowName;
  readonly command: Pick<CommandRow, 'access' | 'looksAtOldValue' | 'siblings'>;
  readonly args: Args;
  readonly level: Level;
  readonly isFastPathDeclined: boolean;
}

/** An EXEC on one key. */
export interface ExecWrite {
  readonly kind: 'exec';
  readonly row: RowName;
}

/** One step of two-phase commit, such as locking a key. */
export interface StepWrite {
  readonly kind: 'step';
  readonly row: RowName;
  readonly isFastPathDeclined: boolean;
}

/** Commands that must change several keys atomically. */
export interface TransactionWrite {
  readonly kind: 'transaction';
  /** All keys that the transaction declares. A script may declare none. */
  readonly rows: readonly RowName[];
  /** False if the transaction needs this node's function libraries or ACL user, or does not fit into a message. */
  readonly isForwardable: boolean;
  /** The key of a large collection, if an earlier attempt stopped because its node had no copy of that collection. */
  readonly missingRow: RowName | undefined;
  /** False if a lease has declined it. */
  readonly mayRelay: boolean;
}

/** The commands that wait on one connection (pipeline/pipeline-order.ts). */
export interface LineWrite {
  readonly kind: 'line';
  readonly line: Pick<Line, 'waiting' | 'maxLength'>;
  readonly plans: PlanView;
  /** Whether a batch pays off even for one command. */
  readonly mayBeSingle: boolean;
  /** False if this node has no chains, or one has declined the line. */
  readonly mayChain: boolean;
}

/** How many commands at the front of a line run together, and how. With `alone`, the first one is routed by itself. */
export type LineRoute =
  | { readonly path: 'alone' | 'chain' }
  | { readonly path: 'lease'; readonly lease: LeaseAddress; readonly count: number }
  | { readonly path: 'two-phase-commit' | 'coordinator'; readonly count: number }
  | { readonly path: 'batch'; readonly plan: BatchPlan };

export type Write = CommandWrite | ExecWrite | StepWrite | TransactionWrite;

/** What `route` may ask about the cluster. No method changes anything. */
export interface RouteView {
  readonly self: MemberId;
  replicasOf(slot: number): readonly MemberId[];
  isPrompt(member: MemberId): boolean;
  /** Returns the slot's leaseholder, or undefined if the slot has no lease or the leaseholder is unreachable. */
  leaseholderOf(slot: number): MemberId | undefined;
  /** Returns the lease to which commands on the slot can be relayed. It may still be opening, or be known only by hearsay. */
  leaseOf(slot: number): LeaseAddress | undefined;
  /** Returns the slot's leaseholder, else its first healthy replica, else this node. */
  coordinatorOf(slot: number): MemberId;
  /**
   * If these keys are contended or are large collections, returns the healthy node at which their transactions should
   * run. Returns undefined otherwise.
   */
  affinityOf(rows: readonly RowName[]): MemberId | undefined;
  keepsSiblings(row: RowName): boolean;
  /** Whether the key is linked with other centres. */
  isLinked(row: RowName): boolean;
  /** Whether this node may store a KV.SET or KV.DEL of the key and merge it later (pending-run.ts). */
  takesPendingWrite(row: RowName): boolean;
  /**
   * Whether the command's arguments are so large that its value must be sent to the replicas in several messages
   * (large-values.ts).
   */
  isLarge(write: CommandWrite): boolean;
  /** Whether a write of the key could publish a keyspace notification. */
  mayNotify(row: RowName): boolean;
}

/** The paths among which `route` chooses for a write of keys. */
const KEY_PATHS = ['fast-path', 'coordinator', 'lease', 'two-phase-commit', 'eventual', 'pending'] as const;

/**
 * These depend on a write's connection and on the outcome of its handler, and a write that they decline has had no effect.
 * The dispatcher tries the first before it creates a write at all (sole-runner.ts). `route` chooses the others for a line.
 */
const SHORTCUTS = ['sole-replica', 'chain', 'batch'] as const;

/** Every path that a write can take. DESIGN.md describes each, and a test compares its table with this list. */
export const PATHS = [...KEY_PATHS, ...SHORTCUTS, 'local', 'flush-marker'] as const;

export type Path = (typeof KEY_PATHS)[number];
export type Shortcut = (typeof SHORTCUTS)[number];
export type AnyPath = (typeof PATHS)[number];

export interface Route<Among extends AnyPath = Path> {
  readonly path: Among;
  /** The node to forward the write to. Undefined if it runs at this node. */
  readonly forwardTo: MemberId | undefined;
  /** A description of the routing rule that chose this route, as KV.EXPLAIN shows it. */
  readonly reason: string;
  /** The lease to which a transaction is relayed. */
  readonly lease?: LeaseAddress;
}

// These routes are constants, so that routing a SET allocates nothing.
const EVENTUAL: Route = { path: 'eventual', forwardTo: undefined, reason: 'an overwrite at a level below quorum' };
const PENDING: Route = { path: 'pending', forwardTo: undefined, reason: 'a write of siblings that needs no majority' };
const FAST_PATH: Route = { path: 'fast-path', forwardTo: undefined, reason: 'a short write at a replica of the key' };

// These leave no choice: the dispatcher commits the first itself, and scans/cluster-keyspace.ts writes the second.
export const LOCAL: Route<'local'> = { path: 'local', forwardTo: undefined, reason: 'this node has always been alone' };
export const FLUSH_MARKER: Route<'flush-marker'> = {
  path: 'flush-marker',
  forwardTo: undefined,
  reason: 'it empties whole databases',
};

export function route(write: LineWrite, view: RouteView): LineRoute;
export function route(write: Write, view: RouteView): Route;
export function route(write: Write | LineWrite, view: RouteView): Route | LineRoute {
  if (write.kind === 'line') {
    const {
      line: { waiting, maxLength },
      plans,
      mayBeSingle,
    } = write;
    const first = waiting[0] as Queued;
    const lease = leaseOver(first.rows, view);
    const relayed = lease === undefined ? 0 : relayLength(waiting, lease, plans);
    if (lease !== undefined && relayed > 0) return { path: 'lease', lease, count: relayed };
    if (waiting.length === 1 && !mayBeSingle) return { path: 'alone' };
    if (write.mayChain && first.mayClaim) return { path: 'chain' };
    const atomic = transactionLength(waiting, plans);
    if (atomic > 1) return { path: 'two-phase-commit', count: atomic };
    const ofBusyKey = oneWriteLength(waiting, plans);
    if (ofBusyKey > 1) return { path: 'coordinator', count: ofBusyKey };
    const plan = planClaims(waiting, maxLength, plans);
    return plan.count > (mayBeSingle ? 0 : 1) ? { path: 'batch', plan } : { path: 'alone' };
  }

  if (write.kind === 'transaction') {
    const { rows, missingRow } = write;
    if (missingRow !== undefined)
      return twoPhase(
        view,
        view.coordinatorOf(slotOfRow(missingRow)),
        'that node has a large collection that it needs',
      );
    const lease = leaseFor(write, view);
    if (lease !== undefined) return { ...leased(view, lease.holder, 'one node holds a lease on all its keys'), lease };
    if (!write.isForwardable) return twoPhase(view, view.self, 'it cannot be forwarded');
    const leaseholder = commonLeaseholder(rows, view);
    if (leaseholder !== undefined) return twoPhase(view, leaseholder, 'that node writes all its keys');
    const slot = commonSlot(rows);
    if (slot !== undefined) return twoPhase(view, view.coordinatorOf(slot), 'all its keys are in one slot');
    const preferred = view.affinityOf(rows);
    if (preferred !== undefined) return twoPhase(view, preferred, 'its keys are contended, or are large collections');
    return twoPhase(view, view.self, 'its keys are in several slots');
  }

  const slot = slotOfRow(write.row);
  const replicas = view.replicasOf(slot);
  if (write.kind === 'command' && isWeakOverwrite(write, replicas.length, view)) return EVENTUAL;
  if (write.kind === 'command' && isPendingWrite(write, view)) return PENDING;
  if (write.kind === 'command' && spanOf(write.args) > SHORT_BYTES && view.isLarge(write))
    return twoPhase(view, view.self, 'its value is sent to the replicas in parts');
  const leaseholder = view.leaseholderOf(slot);
  if (leaseholder !== undefined) return leased(view, leaseholder, "one node holds a lease on the key's slot");
  if (write.kind === 'exec') return coordinated(view, slot, 'it is an EXEC');
  if (write.isFastPathDeclined) return coordinated(view, slot, 'the fast path declined the write');
  if (!replicas.includes(view.self)) return coordinated(view, slot, 'this node is not a replica of the key');
  if (replicas.length > MAX_FAST_PATH_REPLICAS) return coordinated(view, slot, 'the key has more than three replicas');
  if (write.kind === 'step') return FAST_PATH;
  if (spanOf(write.args) > MAX_DIRECT_BYTES) return coordinated(view, slot, 'the arguments are too long');
  if (view.mayNotify(write.row)) return coordinated(view, slot, 'it may publish a keyspace notification');
  return FAST_PATH;
}

// --- results ---------------------------------------------------------------------------------------------------------

function coordinated(view: RouteView, slot: number, reason: string): Route {
  return routeAt(view, 'coordinator', view.coordinatorOf(slot), reason);
}

function leased(view: RouteView, leaseholder: MemberId, reason: string): Route {
  return routeAt(view, 'lease', leaseholder, reason);
}

function twoPhase(view: RouteView, node: MemberId, reason: string): Route {
  return routeAt(view, 'two-phase-commit', node, reason);
}

function routeAt(view: RouteView, path: Path, node: MemberId, reason: string): Route {
  return { path, forwardTo: node === view.self ? undefined : node, reason };
}

// --- conditions ------------------------------------------------------------------------------------------------------

function isWeakOverwrite({ level, command, args, row }: CommandWrite, replicas: number, view: RouteView): boolean {
  if (level === QUORUM || level.writeNeeds(replicas) !== 'fewer') return false;
  // If the key's policy keeps concurrent values (siblings), the write must read the key first. A blind overwrite would
  // remove values that its client has not seen. On a linked key, it would lose the entries of other centres.
  return ignoresOldValue(command, args) && !view.keepsSiblings(row) && !view.isLinked(row);
}

function isPendingWrite({ level, command, row, isFastPathDeclined }: CommandWrite, view: RouteView): boolean {
  if (level.takesAnyCopy !== true || isFastPathDeclined) return false;
  return (command.siblings === 'set' || command.siblings === 'del') && view.takesPendingWrite(row);
}

function ignoresOldValue(command: CommandWrite['command'], args: Args): boolean {
  if (command.access !== 'overwrite') return false;
  try {
    return command.looksAtOldValue?.(args) !== true;
  } catch (thrown) {
    // The arguments are invalid. The handler will report that without reading the key.
    if (thrown instanceof CommandError) return true;
    throw thrown;
  }
}

/** Returns the number of bytes from the start of the first argument to the end of the last. */
function spanOf({ starts, ends, count }: Args): number {
  return (ends[count - 1] as number) - (starts[0] as number);
}

/** Returns the lease to which commands on these keys can be relayed, if there is one. */
export function leaseOver(rows: readonly RowName[], view: Pick<RouteView, 'leaseOf'>): LeaseAddress | undefined {
  const lease = rows[0] === undefined ? undefined : view.leaseOf(slotOfRow(rows[0]));
  return lease !== undefined && (rows.length === 1 || isWithin(rows, lease)) ? lease : undefined;
}

export function leaseFor(
  { rows, isForwardable, missingRow, mayRelay }: TransactionWrite,
  view: RouteView,
): LeaseAddress | undefined {
  const lease = mayRelay && missingRow === undefined ? leaseOver(rows, view) : undefined;
  return isForwardable || lease?.holder === view.self ? lease : undefined;
}

function commonLeaseholder(rows: readonly RowName[], view: RouteView): MemberId | undefined {
  let common: MemberId | undefined;
  for (const row of rows) {
    const leaseholder = view.leaseholderOf(slotOfRow(row));
    if (leaseholder === undefined || (common ?? leaseholder) !== leaseholder) return undefined;
    common = leaseholder;
  }
  return common;
}

function commonSlot(rows: readonly RowName[]): number | undefined {
  const slot = rows[0] === undefined ? undefined : slotOfRow(rows[0]);
  return rows.every((row) => slotOfRow(row) === slot) ? slot : undefined;
}
