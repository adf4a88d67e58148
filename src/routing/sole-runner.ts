/**
 * Runs a client's command, script or EXEC on the local store, with the handlers of a standalone node, if this node is the
 * only replica of all its keys (sole-replica.ts). It checks each row as the handler looks it up, so a script need not
 * declare its keys.
 *
 * Invariant: a run is committed within its tick, or has had no effect. The command then takes its usual route, which
 * meets the same error, if there was one.
 */

import type { Args } from '../commands/args.ts';
import type { Reply } from '../commands/reply.ts';
import { keyIndexes } from '../commands/table.ts';
import { hasLeft, isNothing } from '../dispatch/blocking/blocked-clients.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import type { ClusterLevels } from '../dispatch/cluster/cluster-levels.ts';
import type { SolePath } from '../dispatch/cluster/router.ts';
import { mayShowRows } from '../dispatch/effects/collector.ts';
import type { Run } from '../dispatch/effects/run.ts';
import { checkArguments, checkReply } from '../dispatch/handler-faults.ts';
import type { Server } from '../dispatch/server-state.ts';
import { forgetTransaction } from '../dispatch/transaction.ts';
import { isStorageError } from '../engine/engine-error.ts';
import { hasExactSize, storedExtent } from '../keyspace/cells/collection-size.ts';
import { LeavesPath } from '../keyspace/cells/long-host.ts';
import type { RowGuard } from '../keyspace/rows/database-view.ts';
import { headFlag } from '../keyspace/rows/head.ts';
import { Miss } from '../keyspace/rows/miss.ts';
import type { Row } from '../keyspace/rows/row.ts';
import { databaseOfHead, slotOfHead, SYSTEM_DATABASE } from '../keyspace/rows/row-key.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import type { View } from '../keyspace/rows/view.ts';
import { GivenRows } from '../keyspace/state/given-rows.ts';
import { applyPolicyTtl } from '../keyspace/state/row-policies.ts';
import type { ClaimTable } from '../repl/replica/claim-table.ts';
import { slotOf } from '../schema/slot.ts';
import { AssertionError } from '../util/assert.ts';
import { budget } from '../util/budget.ts';
import { latin1 } from '../util/bytes.ts';
import type { Hooked } from '../util/hooks.ts';
import { isScript, plan, Planned, planOf } from './cluster-plan.ts';
import { LongPaths } from './long-paths.ts';
import { isPlainRow, MAX_SOLE_BYTES, modifiedBefore, type SoleReplica } from './sole-replica.ts';
import type { SystemRows } from './system/system-rows.ts';
import { TimeLimit } from './time-limit.ts';
import { USED_TOGETHER, type UsedTogether } from './used-together.ts';

const LEAVES = new LeavesPath();
const NO_SLOT = -1;

export interface SoleRunnerDeps {
  readonly server: Server;
  readonly sole: SoleReplica;
  readonly levels: ClusterLevels;
  readonly claims: Pick<ClaimTable, 'isQuiet'>;
  readonly systemRows: Pick<SystemRows, 'followFunctions'>;
}

export class SoleRunner implements SolePath, RowGuard {
  sequence = 0;
  /** Counters for INFO. */
  readonly counts = { soleReplicaWrites: 0 };
  private readonly deps: SoleRunnerDeps;
  /** A script cannot pause on this view, since other nodes' requests would not wait for it. */
  private readonly view: View;
  private readonly timeLimit: TimeLimit;
  private readonly together: Hooked<UsedTogether>;
  private readonly planned = new Planned();
  /** The last slot that the present command was found free to use, and whether it has used another. */
  private slot = NO_SLOT;
  private crossesSlots = false;
  /** Set if its level or its policies may differ between keys. */
  private particular: Client | undefined = undefined;
  private isRead = false;
  private expired: Row[] = [];
  /** The names of the rows that it changes, at their indexes in the view. */
  private readonly names: RowName[] = [];

  constructor(deps: SoleRunnerDeps) {
    const { keyspace, machine, hooks, env } = deps.server;
    this.deps = deps;
    this.timeLimit = new TimeLimit(machine, env.clock);
    this.view = keyspace.newView(this);
    this.view.long = new LongPaths(keyspace, new GivenRows(), this.timeLimit);
    this.together = hooks.use(USED_TOGETHER);
  }

  admits(client: Client, command: AnyCommand, args: Args): boolean {
    if (!this.deps.sole.isOn) return false;
    this.slot = NO_SLOT;
    this.crossesSlots = false;
    if (command.runs !== 'queue') return args.byteLength <= MAX_SOLE_BYTES && this.admitsCall(command, args);
    const { queue, queueFailed, watchFailed } = client;
    if (queue === undefined || queueFailed || watchFailed) return false;
    let bytes = 0;
    for (const queued of queue) {
      bytes += queued.args.byteLength;
      // Any other command without keys would have taken effect by the time that the EXEC turns out to need its usual route.
      const isInTurn = queued.command.inPipeline === 'in-turn';
      if (bytes > MAX_SOLE_BYTES || !(isInTurn || this.admitsCall(queued.command, queued.args))) return false;
    }
    return true;
  }

  private admitsCall(command: AnyCommand, args: Args): boolean {
    const { planned } = this;
    const { server, systemRows } = this.deps;
    if (command.run === undefined || command.keys === undefined) return false;
    planOf(command, args, planned);
    if (planned.kind === plan.LOCAL) return false;
    if (planned.kind === plan.ROW) return this.mayUseKey(args, planned.keyAt);
    const keys = keyIndexes(command, args);
    if (server.keyspace.areManyKeys(keys.length) || !keys.every((i) => this.mayUseKey(args, i))) return false;
    if (!isScript(command)) return true;
    // The usual route waits until the script or the libraries have come from other nodes.
    if (command.runs === 'function') return systemRows.followFunctions() === undefined;
    return command.runs !== 'digest' || server.scripts.has(args.text(1).toLowerCase());
  }

  private mayUseKey({ bytes, starts, ends }: Args, at: number): boolean {
    return this.mayUse(slotOf(bytes, starts[at] as number, ends[at] as number));
  }

  private mayUse(slot: number): boolean {
    if (slot === this.slot) return true;
    if (!this.deps.sole.serves(slot) || !this.deps.claims.isQuiet(slot)) return false;
    this.crossesSlots = this.slot !== NO_SLOT;
    this.slot = slot;
    return true;
  }

  run(run: Run, client: Client, command: AnyCommand, args: Args, wallMs: number, mayWait: boolean): boolean | Miss {
    const { view } = this;
    const { levels, server } = this.deps;
    this.particular = levels.isPlainFor(client) ? undefined : client;
    this.isRead = command.access === 'read';
    if (this.expired.length > 0) this.expired = [];
    this.timeLimit.clear();
    run.clear();
    view.waitsForHeld = !this.isRead;
    view.begin(client.database, wallMs);
    let outcome: boolean | Miss;
    try {
      outcome = this.stage(run, client, command, args, mayWait);
    } catch (thrown) {
      if (thrown instanceof AssertionError) throw thrown;
      outcome = thrown instanceof Miss && thrown;
    }
    if (outcome === true) outcome = this.commit(client, mayShowRows(command, run.reply));
    if (command.runs === 'queue') {
      if (outcome === true) forgetTransaction(client);
      else client.execBegun = undefined;
    }
    if (outcome === true && command.blocks !== undefined && !isNothing(run.reply)) server.blocked.shared?.noteHandOut();
    return outcome;
  }

  /** Calls the handler. Returns false if its reply and its changes might not be those of the usual route. */
  private stage(run: Run, client: Client, command: AnyCommand, args: Args, mayWait: boolean): boolean {
    const { view } = this;
    const { collector, blocked } = this.deps.server;
    const { blocks } = command;
    if (blocks !== undefined && (blocked.shared?.isFinishing === true || hasLeft(client, command, args))) return false;
    budget.begin();
    budget.isOn = true;
    try {
      checkArguments(args);
      if (command.isLong?.(view, args) === true) return false;
      run.reply = collector.run(run, view, command, args, client.context, 'queues') as Reply;
      if (command.runs !== 'queue') checkReply(run.reply);
    } finally {
      budget.isOn = false;
    }
    // Only the usual route subscribes to the keys of a client that has to wait.
    if (mayWait && blocks !== undefined && isNothing(run.reply) && blocks.timeoutMs(args) !== undefined) return false;
    // It also deletes an expired key before it replies.
    return this.expired.every(({ dirty }) => dirty) && this.prepareWrites();
  }

  private prepareWrites(): boolean {
    const { view, names } = this;
    const { sole, levels, server } = this.deps;
    let count = 0;
    for (let i = 0; i < view.rowCount; i++) {
      const row = view.rows[i] as Row;
      if (!row.dirty) continue;
      if (!sole.mayWrite(row, (names[i] = nameOf(row)))) return false;
      // The usual route measures a collection that was written without its size, and stores the result.
      if (isInCells(row) && row.elements !== undefined && !hasExactSize(row.before)) return false;
      applyPolicyTtl(levels, row, view.nowMs);
      count++;
    }
    return !server.keyspace.areManyKeys(count);
  }

  private commit(client: Client, showsBytes: boolean): boolean | Miss {
    const { view } = this;
    view.showsBytes = showsBytes;
    let written = 0;
    try {
      if (!this.isRead) written = this.deps.server.keyspace.commit(view);
    } catch (thrown) {
      if (thrown instanceof Miss) return thrown;
      if (isStorageError(thrown)) return false;
      throw thrown;
    }
    this.sequence = Math.max(view.sequenceSeen, written);
    const { cluster } = client;
    for (let i = 0; i < view.rowCount; i++) {
      const row = view.rows[i] as Row;
      if (row.dirty && written > 0) this.noteWrite(client, row, this.names[i] as RowName);
      else if (cluster.hasToken) cluster.noteRead(nameOf(row), modifiedBefore(row), false);
      else cluster.noteSeen(modifiedBefore(row));
    }
    if (written === 0) return true;
    this.counts.soleReplicaWrites++;
    if (this.crossesSlots) this.together.provider?.note(view.rows.slice(0, view.rowCount).map(nameOf));
    return true;
  }

  private noteWrite({ cluster }: Client, row: Row, name: RowName): void {
    cluster.noteWrite(name, this.deps.sole.noteWrite(row, name), false);
    if (isInCells(row)) this.together.provider?.noteCollection(slotOfHead(row.head), storedExtent(row.before));
  }

  // --- RowGuard ------------------------------------------------------------------------------------------------------

  beforeLookup({ head }: Row): void {
    if (databaseOfHead(head) === SYSTEM_DATABASE || !this.mayUse(slotOfHead(head))) throw LEAVES;
  }

  afterLookup(row: Row): void {
    const { particular } = this;
    if (!isPlainRow(row)) throw LEAVES;
    if (particular !== undefined && !this.deps.levels.isPlainAtSoleReplica(particular, nameOf(row), this.isRead))
      throw LEAVES;
    if (row.expired) this.expired.push(row);
  }
}

function nameOf({ head, headLength }: Row): RowName {
  return latin1(head, 0, headLength);
}

function isInCells({ before, counted }: Row): boolean {
  return counted && (before.flags & headFlag.CELLS) !== 0;
}
