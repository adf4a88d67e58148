/**
 * The commands of a chained batch at the only replica of their keys. They run on its store (../sole-replica.ts).
 *
 * The last node of a chain runs its part at once. Any other node does not know yet where the batch will be cut. It
 * *prepares* its part: it runs the commands without storing anything, and claims their keys. When the cut is known, it
 * runs the writes again and stores them, since a view's changes are valid only in their tick.
 *
 * Invariants:
 * - A prepared command is never declined, because later commands may have taken effect at other nodes.
 * - All runs of a command see the same key at the same time of day.
 */

import { NO_QUORUM } from '../../commands/errors-cluster.ts';
import { replyBytes } from '../../commands/reply-size.ts';
import { ownBytes, type Reply } from '../../commands/reply.ts';
import { failedRun, Run } from '../../dispatch/effects/run.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { lookup } from '../../engine/store.ts';
import { headFlag, MAX_INLINE_BYTES } from '../../keyspace/rows/head.ts';
import { NEVER_LONG } from '../../keyspace/cells/long-host.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { isPast } from '../../keyspace/state/given-rows.ts';
import { isDelta, isLockedState } from '../../keyspace/state/row-state.ts';
import type { ClaimSet } from '../../repl/replica/claim-table.ts';
import type { Replica } from '../../repl/replica/replica.ts';
import { budget } from '../../util/budget.ts';
import { pooledCopy } from '../../util/bytes.ts';
import type { ClientContext } from '../../dispatch/client.ts';
import { errorReplyOf } from '../../dispatch/error-reply.ts';
import { asFault } from '../../dispatch/handler-faults.ts';
import type { Server } from '../../dispatch/server-state.ts';
import type { RowCommand } from '../row-handler.ts';
import { isPlainRow, modifiedBefore, type SoleReplica } from '../sole-replica.ts';
import { MAX_WORK_US } from './batch-plan.ts';
import { ChainItem } from './chain-message.ts';

/** The most nodes in a chain, and the most bytes of replies from each. Together they must fit into a frame. */
export const MAX_PARTS = 32;
const MAX_PART_BYTES = 1 << 20;

/** A chain has failed if it is cut before this many commands. Its line then uses claims for a while. */
export const MIN_PROGRESS = 32;

/** How often a part waits for the disk when it commits. After that, a command that needs the disk fails. */
const MAX_LOADS = 4_096;

export interface ChainPartDeps {
  readonly server: Pick<Server, 'env' | 'keyspace' | 'collector'>;
  readonly proposer: { readonly isClosed: boolean };
  readonly sole: SoleReplica;
  readonly replica: Replica;
  /** One view for a single command, and one in which prepared writes build on each other. All parts share them. */
  readonly view: View;
  readonly draft: View;
}

export class ChainPart {
  /** What must be durable before the results are revealed. */
  sequence = 0;
  private readonly deps: ChainPartDeps;
  private readonly items: readonly ChainItem[];
  private readonly context: ClientContext;
  private readonly wallMs: number;
  /** The prepared writes, and the items behind them on the same keys. They must run again. */
  private readonly prepared: ChainItem[] = [];
  /** For each of their keys, its row in the draft, or its write as long as nothing has followed that. */
  private readonly written = new Map<RowName, Row | ChainItem>();
  private repeated = 0;
  private loads = 0;
  private bytes = 0;

  constructor(deps: ChainPartDeps, items: readonly ChainItem[], context: ClientContext) {
    this.deps = deps;
    this.items = items;
    this.context = context;
    this.wallMs = deps.server.env.clock.wallMs();
  }

  /** Runs the items before `cut`, or prepares them if `set` is given. Returns the new cut. */
  start(cut: number, set: ClaimSet | undefined): number {
    const { server, draft } = this.deps;
    const { clock } = server.env;
    let nowUs = clock.monotonicUs();
    const untilUs = nowUs + MAX_WORK_US;
    draft.begin(0, this.wallMs);
    const stopped = this.items.find((item) => {
      // A pause of this process must not make the chain fail.
      const isOverdue = nowUs > untilUs && item.position >= MIN_PROGRESS;
      if (item.position >= cut || isOverdue || !this.take(item, set)) return true;
      const startUs = nowUs;
      nowUs = clock.monotonicUs();
      item.run.workUs = Math.round(nowUs - startUs);
      return false;
    });
    return Math.min(cut, stopped?.position ?? cut);
  }

  /** Returns false if the item cannot run in a chain. It has then had no effect. */
  private take(item: ChainItem, set: ClaimSet | undefined): boolean {
    const { sole, replica } = this.deps;
    const { row, call, writes } = item;
    if (!sole.serves(slotOfRow(row)) || !replica.claims.isFree(row, writes, set)) return false;
    const earlier = set && this.written.get(row);
    const isFinal = set === undefined || (!writes && earlier === undefined);
    try {
      const drafted = earlier instanceof ChainItem ? this.draft(earlier) : earlier;
      if (drafted !== undefined && !staysSmall(drafted)) return false;
      const view = drafted === undefined ? this.deps.view : this.deps.draft;
      if (!(call === undefined ? this.takeState(item, drafted) : this.takeCommand(item, view, isFinal))) return false;
    } catch (thrown) {
      // A miss may keep a cursor open until it is loaded. Any error shows again when the command runs in another way.
      if (thrown instanceof Miss) thrown.load().catch(() => undefined);
      return false;
    }
    if (!isFinal) this.prepared.push(item);
    if (set === undefined || earlier !== undefined) return true;
    if (writes) this.written.set(row, item);
    replica.claims.seize(set, row, writes);
    return true;
  }

  /** Runs a prepared write in the draft, so that further commands can build on it. */
  private draft({ row: name, call, keyAt }: ChainItem): Row {
    const { draft } = this.deps;
    const row = this.lookUp(draft, call as RowCommand, keyAt);
    this.run(draft, call as RowCommand);
    this.written.set(name, row);
    return row;
  }

  private takeState(item: ChainItem, drafted: Row | undefined): boolean {
    const state = this.fetch(item);
    if (isDelta(state) || isLockedState(state) || isPast(state, this.wallMs)) return false;
    return this.fits(drafted?.value ?? item.run.reply);
  }

  private takeCommand(item: ChainItem, view: View, isFinal: boolean): boolean {
    const { deps } = this;
    const call = item.call as RowCommand;
    const row = this.lookUp(view, call, item.keyAt);
    const { rowCount } = view;
    // The count of rows would not show that the command has changed another row of the draft.
    if (rowCount > 1 && call.command.followsReferences === true) return false;
    if (!isPlainRow(row) || row.expired || row.isInPieces) return false;
    if (call.command.isLong?.(view, call.args) === true) return false;
    const run = this.run(view, call);
    if (view.rowCount !== rowCount || row.isInPieces || !this.fits(run.reply)) return false;
    // After a lost answer, only a new modification version shows that a write may have been made.
    if (row.dirty && !(row.isSeen && deps.sole.mayWrite(row, item.row))) return false;
    // The commit of a chain does not keep the size in the head of a large collection up to date.
    if (row.dirty && (row.before.flags & headFlag.CELLS) !== 0) return false;
    if (isFinal) this.conclude(item, row, run);
    return true;
  }

  private fits(reply: Reply): boolean {
    this.bytes += replyBytes(reply);
    return this.bytes <= MAX_PART_BYTES;
  }

  /** Runs the prepared items before `cut` again, and stores their writes. It waits only for keys that have left memory. */
  commit(cut: number, done: () => void): void {
    for (; this.repeated < this.prepared.length; this.repeated++) {
      const item = this.prepared[this.repeated] as ChainItem;
      if (item.position >= cut) break;
      try {
        this.repeat(item);
      } catch (thrown) {
        void this.recover(item, thrown).then(() => (this.deps.proposer.isClosed ? undefined : this.commit(cut, done)));
        return;
      }
    }
    done();
  }

  /** Loads what the item has missed, or else lets it fail without effect. */
  private async recover(item: ChainItem, thrown: unknown): Promise<void> {
    const { log } = this.deps.server.env;
    try {
      if (!(thrown instanceof Miss)) throw thrown;
      await thrown.load();
      if (++this.loads <= MAX_LOADS) return;
      item.run = failedRun(NO_QUORUM);
    } catch (error) {
      const isOfDisk = isStorageError(error);
      if (isOfDisk) this.deps.replica.unableFor(error);
      item.run = isOfDisk
        ? failedRun(NO_QUORUM)
        : new Run(errorReplyOf(asFault(error, item.call?.command.name ?? 'read', log), log));
    }
    this.repeated++;
  }

  private repeat(item: ChainItem): void {
    const { view } = this.deps;
    const { call, keyAt } = item;
    if (call === undefined) this.fetch(item);
    else this.conclude(item, this.lookUp(view, call, keyAt), this.run(view, call));
  }

  private fetch(item: ChainItem): Uint8Array | undefined {
    const { rows } = this.deps.replica;
    const { row } = item;
    if (rows.lookUpWhole(row) === lookup.MISS || !rows.readHere()) throw new Miss(() => rows.fetch(row));
    const state = rows.stateRead;
    this.sequence = Math.max(this.sequence, rows.sequence);
    item.run.reply = state ?? null;
    return state;
  }

  private lookUp(view: View, { args, database }: RowCommand, keyAt: number): Row {
    if (view === this.deps.draft) view.database = database;
    else view.begin(database, this.wallMs);
    return view.rowIn(args.bytes, args.starts[keyAt] as number, args.ends[keyAt] as number);
  }

  private run(view: View, { command, args }: RowCommand): Run {
    const run = new Run();
    view.long = NEVER_LONG;
    budget.begin();
    budget.isOn = true;
    try {
      run.reply = this.deps.server.collector.run(run, view, command, args, this.context, 'queues') as Reply;
      return run;
    } finally {
      budget.isOn = false;
    }
  }

  /** Stores what the handler has staged, and keeps its result. */
  private conclude(item: ChainItem, row: Row, run: Run): void {
    const { server, view, sole } = this.deps;
    const { reply } = run;
    run.reply = reply instanceof Uint8Array ? pooledCopy(reply) : ownBytes(reply);
    run.workUs = item.run.workUs;
    item.run = run;
    const written = item.writes ? server.keyspace.commit(view) : 0;
    item.modified = written > 0 ? sole.noteWrite(row, item.row) : modifiedBefore(row);
    this.sequence = Math.max(this.sequence, view.sequenceSeen, written);
  }
}

/** Whether a row of the draft would be stored in its head, so that a further command finds no large collection. */
function staysSmall({ elements }: Row): boolean {
  return elements === undefined || elements.packed().length <= MAX_INLINE_BYTES;
}
