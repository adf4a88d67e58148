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
 * the lease has ended on arrival         two-phase commit at that node             Transactions.run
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
}

export type Write = CommandWrite | ExecWrite | StepWrite | TransactionWrite;

/** What `route` may ask about the cluster. No method changes anything. */
export interface RouteView {
  readonly self: MemberId;
  replicasOf(slot: number): readonly MemberId[];
  isPrompt(member: MemberId): boolean;
  /** Returns the slot's leaseholder, or undefined if the slot has no lease or the leaseholder is unreachable. */
  leaseholderOf(slot: number): MemberId | undefined;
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
 * These are tried before a write is routed, because they depend on its connection and on the outcome of its handler. A
 * write that they decline has had no effect. See sole-replica.ts, and pipeline/line-scheduler.ts for the other two.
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

export function route(write: Write, view: RouteView): Route {
  if (write.kind === 'transaction') {
    const { rows, missingRow } = write;
    if (missingRow !== undefined)
      return twoPhase(
        view,
        view.coordinatorOf(slotOfRow(missingRow)),
        'that node has a large collection that it needs',
      );
    const leaseholder = leaseholderFor(write, view);
    if (leaseholder !== undefined) return leased(view, leaseholder, 'one node holds a lease on all its keys');
    if (!write.isForwardable) return twoPhase(view, view.self, 'it cannot be forwarded');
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

/** Returns the node that can run the transaction under a lease, if there is one. */
export function leaseholderFor(
  { rows, isForwardable, missingRow }: TransactionWrite,
  view: RouteView,
): MemberId | undefined {
  if (missingRow !== undefined) return undefined;
  let common: MemberId | undefined;
  for (const row of rows) {
    const leaseholder = view.leaseholderOf(slotOfRow(row));
    if (leaseholder === undefined || (common ?? leaseholder) !== leaseholder) return undefined;
    common = leaseholder;
  }
  return isForwardable || common === view.self ? common : undefined;
}

function commonSlot(rows: readonly RowName[]): number | undefined {
  const slot = rows[0] === undefined ? undefined : slotOfRow(rows[0]);
  return rows.every((row) => slotOfRow(row) === slot) ? slot : undefined;
}
