/**
 * Runs commands of a batch at a replica of a large collection that the proposer lacks. The replica stores nothing. It
 * returns the replies and the new state, which is a delta, and the proposer commits that with the rest of the batch.
 *
 * ```
 * EVALUATE   u32 rows, each: name | u8 has a ballot | [version] | version to run on
 *            u32 commands, each: u32 index of its row | u8 RESP3 | command, as in forward-codec.ts
 *              after EXEC, which needs the capability `shared-reads`: u32 commands, each: command
 * answer     for each command: u8 0 | u8 has changed | [u8 hits | u8 misses | u32 µs] | events | runs (run-codec.ts)
 *                          or: u8 1 alone, 2 expired, 3 moved, 4 full
 *            for each row: u32 length | new state, or nothing if it is unchanged
 * ```
 *
 * Between nodes with the capability `effects` both are compact, and the fields in brackets are left to the runs.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { CommandTable } from '../../commands/table.ts';
import { isRowName } from '../../keyspace/rows/row-name.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { MAX_BATCH_BYTES } from '../../repl/batch/batch-message.ts';
import type { BatchRow } from '../../repl/batch/batch-row.ts';
import type { Coordinator } from '../../repl/coordinator/coordinator.ts';
import { copyOf, EMPTY } from '../../util/bytes.ts';
import type { Client, ClientContext, DataServer } from '../../dispatch/client.ts';
import { standInFor } from '../../dispatch/no-connection.ts';
import { readCommand, writeCommandTo } from '../codecs/forward-codec.ts';
import { needsOf, ONLY_KEY, ranBytes, readRan, readRun, writeRan } from '../codecs/run-codec.ts';
import { joinedRun, runsOf } from '../../dispatch/effects/run.ts';
import type { CapabilitySet } from '../../schema/capabilities.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { RunDeps } from '../client-command.ts';
import { plainEvents, readEvents, writeEvents } from './batch-events.ts';
import { CommandRun, type CommandRunner, type Obstacle, type RunRow } from './command-runner.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import type { BatchedCommand } from './pipeline-order.ts';

const OBSTACLES = [undefined, 'alone', 'expired', 'moved', 'full'] as const;

/** The time after which the replica starts no further command. */
const MAX_EVALUATE_MS = 50;

type RemoteRun = CommandRun<BatchRow> & { readonly client: Client };

/** The commands that one replica is asked to run. Each has one key. */
export class RemoteCommands<R extends RemoteRun> {
  readonly runs: R[] = [];
  private readonly rows = new Map<BatchRow, number>();
  private readonly deps: RunDeps;
  private readonly holder: MemberId;
  private isCompact = false;

  constructor(deps: RunDeps, holder: MemberId) {
    this.deps = deps;
    this.holder = holder;
  }

  add(run: R): void {
    const row = run.rows[0] as BatchRow;
    this.runs.push(run);
    if (!this.rows.has(row)) this.rows.set(row, this.rows.size);
  }

  encode(): Uint8Array {
    this.isCompact = needsOf(this.deps.view, this.holder) !== undefined;
    const out = new ByteWriter().compact(this.isCompact).u32(this.rows.size);
    for (const { row, ballot, version } of this.rows.keys()) {
      out.name(row).u8(Number(ballot !== undefined));
      if (ballot !== undefined) putVersion(out, ballot);
      putVersion(out, version as Version);
    }
    out.u32(this.runs.length);
    for (const { rows, call, client } of this.runs) {
      writeCommandTo(out.u32(this.rows.get(rows[0] as BatchRow) as number).u8(Number(client.protocol === 3)), call);
      if (call.group === undefined) continue;
      out.u32(call.group.calls.length);
      for (const each of call.group.calls) writeCommandTo(out, each);
    }
    return out.written();
  }

  /** Fills in the results. Returns the commands that could not run. Throws `DamagedError`. */
  take(answer: Uint8Array): Map<R, Obstacle> {
    const stopped = new Map<R, Obstacle>();
    const from = new ByteReader(copyOf(answer)).compact(this.isCompact);
    for (const run of this.runs) {
      const obstacle = OBSTACLES[from.u8()];
      if (obstacle !== undefined) {
        stopped.set(run, obstacle);
        continue;
      }
      run.hasChanged = from.u8() === 1;
      const counters = this.isCompact ? undefined : { hits: from.u8(), misses: from.u8(), workUs: from.u32() };
      const notes = readEvents(from);
      const context = { keys: run.rows.map(({ row }) => row), stats: this.deps.server.stats.commands };
      run.ran = run.call.group === undefined ? readRun(from, context) : readRan(from, context);
      Object.assign(runsOf(run.ran)[0] ?? {}, counters, { notes });
    }
    for (const row of this.rows.keys()) {
      const state = from.block();
      if (state.length > 0) row.state = state;
    }
    from.finish();
    for (const run of this.runs) run.modified = modifiedOf(run.rows[0]?.state);
    return stopped;
  }
}

export interface EvaluateDeps {
  readonly server: DataServer;
  readonly table: CommandTable<ClientContext>;
  readonly coordinator: Pick<Coordinator, 'held' | 'nowMs'>;
  readonly runner: CommandRunner;
  /** The capabilities of the node that asks. */
  readonly asker: CapabilitySet | undefined;
}

interface EvaluatedRow extends RunRow {
  /** Undefined if this node does not have the version to run on. */
  readonly before: Uint8Array | undefined;
}

/** Answers EVALUATE. Throws `DamagedError`. */
export function evaluate(deps: EvaluateDeps, request: Uint8Array): Promise<Uint8Array> {
  const payload = copyOf(request);
  const from = new ByteReader(payload).compact(deps.asker?.has('effects') === true);
  const rows: EvaluatedRow[] = [];
  for (let left = from.u32(); left > 0; left--) {
    const row = from.name();
    if (!isRowName(row)) throw new DamagedError('EVALUATE request has an invalid key');
    const ballot = from.u8() === 1 ? takeVersion(from) : undefined;
    const version = takeVersion(from);
    const held = deps.coordinator.held(row);
    const before = held !== undefined && equalVersions(held.version, version) ? held.value : undefined;
    rows.push({ row, ballot, before, state: before });
  }
  const runs = new Map<CommandRun<EvaluatedRow>, 2 | 3>();
  for (let left = from.u32(); left > 0; left--) {
    const row = rows[from.u32()];
    const protocol = from.u8() === 1 ? 3 : 2;
    const call = readStep(deps.table, from, payload);
    if (row === undefined || (!call.isRead && row.ballot === undefined))
      throw new DamagedError('EVALUATE request has an invalid command');
    runs.set(new CommandRun(call, [row]), protocol);
  }
  from.finish();
  return runAll(deps, runs, rows);
}

/** Throws `DamagedError`. */
function readStep(
  table: EvaluateDeps['table'],
  from: ByteReader,
  payload: Uint8Array,
  mayBeExec = true,
): BatchedCommand {
  const { args, database } = readCommand(from, payload);
  const command = table.resolve(args);
  if (command?.keys !== undefined) return { command, args, database, isRead: command.access === 'read' };
  if (command?.runs !== 'queue' || !mayBeExec) throw new DamagedError('EVALUATE request has an invalid command');
  const calls: BatchedCommand[] = [];
  for (let left = from.u32(); left > 0; left--) calls.push(readStep(table, from, payload, false));
  return { command, args, database, group: { calls }, isRead: calls.every(({ isRead }) => isRead) };
}

async function runAll(
  { server, coordinator, runner, asker }: EvaluateDeps,
  runs: ReadonlyMap<CommandRun<EvaluatedRow>, 2 | 3>,
  rows: readonly EvaluatedRow[],
): Promise<Uint8Array> {
  const out = new ByteWriter().compact(asker?.has('effects') === true);
  const standIn = standInFor(server, { isResp3: false, database: 0 });
  const untilMs = coordinator.nowMs() + MAX_EVALUATE_MS;
  let grownBytes = 0;
  let isFull = false;
  // The command that reaches a limit runs alone next time, so that the same batch is not tried again and again.
  const overflow = (): Obstacle => {
    isFull = true;
    return 'alone';
  };
  const runOne = async (run: CommandRun, row: EvaluatedRow): Promise<Obstacle | undefined> => {
    const { state } = row;
    if (row.before === undefined) return 'moved';
    if (isFull) return 'full';
    for (;;) {
      const obstacle = coordinator.nowMs() > untilMs ? overflow() : runner.run(run, standIn);
      if (obstacle === undefined) break;
      if (typeof obstacle === 'string') return obstacle;
      if (!(await obstacle)) return 'alone';
    }
    grownBytes += (row.state?.length ?? 0) - (state?.length ?? 0);
    if (out.length + grownBytes + ranBytes(run.ran) <= MAX_BATCH_BYTES) return undefined;
    row.state = state;
    return overflow();
  };
  for (const [run, protocol] of runs) {
    standIn.protocol = protocol;
    standIn.database = run.call.database;
    const obstacle = await runOne(run, run.rows[0] as EvaluatedRow);
    out.u8(OBSTACLES.indexOf(obstacle));
    if (obstacle !== undefined) continue;
    const { hits, misses, workUs, notes } = joinedRun(null, runsOf(run.ran));
    out.u8(Number(run.hasChanged));
    if (!out.isCompact) out.u8(hits).u8(misses).u32(workUs);
    const events = notes.filter((note) => 'event' in note);
    writeRan(writeEvents(out, asker?.has('field-events') === true ? events : plainEvents(events)), run.ran, ONLY_KEY);
  }
  for (const { before, state } of rows) out.block(state === before ? EMPTY : (state ?? EMPTY));
  return out.written();
}

export const EVALUATE = method({
  name: 'EVALUATE',
  number: busMethod.EVALUATE,
  since: '53a3ffc2',
  needs: 'claims',
  route: "client's node → replica",
  purpose: 'run commands of a batch on a large collection, without storing the result',
  request: wire.rest,
  answer: wire.rest,
});
