/**
 * Runs a command that reads several keys, if no batch can (pipeline/). A long read at `quorum` runs on a snapshot
 * (snapshot-read.ts). Otherwise each key is read separately at its consistency
 * level, and then the handler runs on the results. At `quorum` and above, all keys are first read again. If none has
 * changed, they all had these values at a moment between the two reads.
 *
 * The elements of a large collection are read from this node's copy. In the tick in which the handler starts, that copy
 * must still have the version that the replicas reported. Otherwise the key is read again. After a few tries another
 * node runs the command (forwarded-reads.ts), or the whole collection is fetched. If the collection is too large to
 * fetch, several-rows.ts reads the keys in a transaction.
 */

import { pushAll } from '../util/arrays.ts';
import { isStorageError } from '../engine/engine-error.ts';
import { isPast, modifiedOf } from '../keyspace/state/given-rows.ts';
import { endsExpired, type Level, QUORUM } from '../repl/coordinator/level.ts';
import type { ReadOptions, RowRead } from '../repl/reads/row-reader.ts';
import { isDelta } from '../keyspace/state/row-state.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { isLoaded, Miss } from '../keyspace/rows/miss.ts';
import { keyOfHead } from '../keyspace/rows/row-key.ts';
import { Args } from '../commands/args.ts';
import type { SeveralRowsDeps } from './cluster-deps.ts';
import { readFailureText } from '../commands/errors-cluster.ts';
import { type LongRead, readInSlices } from './long-read.ts';
import { joinedRun, Run } from '../dispatch/effects/run.ts';
import { whenSettled } from '../dispatch/pending-reply.ts';
import { ErrorReply, type Reply } from '../commands/reply.ts';
import type { ClusterDeps } from '../dispatch/cluster/router.ts';
import { partsByKey, replyOfParts, splittableKeys } from '../commands/by-key.ts';
import { asFault, checkReply } from '../dispatch/handler-faults.ts';
import { tickEnd } from '../env/env.ts';
import { ROWS_IN_FLIGHT } from '../repl/transactions/row-locking.ts';
import { DamagedCopy, errorOf, ownReplies, type RowCommand, type States } from './row-handler.ts';
import type { WholeWanted } from '../dispatch/scripts/script-wholes.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import { equalVersions } from '../keyspace/versions/version.ts';
import { SnapshotRead } from './snapshot-read.ts';
import { isStandIn } from '../dispatch/no-connection.ts';

/** How many times a frequently changing collection is read from this node's copy before it is fetched whole. */
const MAX_TRIES = 3;

const ATOMIC_LEVELS: ReadonlySet<string> = new Set(['quorum', 'each-quorum', 'all']);

/** The keys that a read still needs, and the map that receives their states. */
export interface Fetch {
  readonly wanted: readonly RowName[];
  readonly states: Map<RowName, Uint8Array | undefined>;
  readonly deadlineMs: number;
  readonly levelOf: (row: RowName) => Level;
  /** Whether the command may be forwarded to another node if this node lacks a large collection. */
  readonly mayForward: boolean;
}

type RowOptions = Omit<ReadOptions, 'elements'>;

/**
 * The result of one attempt at a read. It is the run, or else what the command still needs: a large collection that
 * this node lacks, further keys, or the answer to a query on a whole database, such as KEYS in a script.
 */
type Attempt =
  | Run
  | { readonly lacked: RowName }
  | { readonly missed: ReadonlySet<RowName> }
  | { readonly missed: undefined; readonly wanted: WholeWanted };

export class SeveralReads {
  private readonly runs: SeveralRowsDeps;
  private readonly host: ClusterDeps;

  constructor(runs: SeveralRowsDeps, host: ClusterDeps) {
    this.runs = runs;
    this.host = host;
  }

  /**
   * Runs WATCH, which only records the versions of keys for this client. So it needs no elements of collections, and is
   * never forwarded.
   */
  private async watch(client: Client, call: RowCommand, fetch: Fetch): Promise<Attempt> {
    const { reader, handler } = this.runs;
    const read = (wanted: readonly RowName[]): ReturnType<SeveralReads['bring']> =>
      this.bring(client, { ...fetch, wanted }, (row, options) =>
        reader.readLater(row, { ...options, elements: 'none' }),
      );
    const failure = (await read(fetch.wanted)) ?? (await read(await handler.watchedStreams.announce(fetch.states)));
    if (failure === undefined) return this.runAtOnce(client, call, fetch.states);
    client.watchFailed = true;
    return new Run(failure);
  }

  /** Resolves to `changing` if the keys could not be read at one moment. */
  async read(client: Client, call: RowCommand, fetch: Fetch): Promise<Attempt | 'changing'> {
    if (call.command.marksClient === true) return this.watch(client, call, fetch);
    const { reader } = this.runs;
    const { states, deadlineMs, mayForward } = fetch;
    let next = fetch.wanted;
    const { isLong, meetsOtherRows } = call.command;
    if (isLong !== undefined && meetsOtherRows === undefined && next.every((row) => fetch.levelOf(row) === QUORUM)) {
      const ran = await new SnapshotRead(this.runs, { rows: next, deadlineMs, mayForward }).run(client, call);
      if (ran !== undefined) return ran;
    }
    for (let tries = 0; ;) {
      let lacked: RowName | undefined;
      const failure = await this.bring(client, { ...fetch, wanted: next }, async (row, options) => {
        if (tries < MAX_TRIES) {
          const read = await this.awaitCopy(row, options);
          if (read.kind !== 'elsewhere') return read;
          if (read.isLarge && mayForward) {
            lacked = row;
            return read;
          }
        }
        return reader.readLater(row, { ...options, elements: 'whole' });
      });
      if (failure !== undefined) return new Run(failure);
      if (lacked !== undefined) return { lacked };
      if ((await this.modifiedSince(fetch)).length > 0) return 'changing';
      next = this.changed(states);
      if (next.length > 0) {
        tries++;
        continue;
      }
      try {
        const ran = this.run(client, call, states);
        if (!(ran instanceof Promise)) return ran;
        const { run, isOfOneMoment } = await ran;
        if (!isOfOneMoment && this.changed(states).length > 0) continue;
        return run;
      } catch (thrown) {
        const error = errorOf(thrown);
        if (error !== undefined) return new Run(error);
        const isInTime = this.runs.coordinator.nowMs() < deadlineMs;
        const mayLoad = thrown instanceof Miss && !(thrown instanceof DamagedCopy);
        if (mayLoad && (await isLoaded(thrown)) && isInTime) continue;
        // After a local disk error, fetch the collections whole from other replicas.
        next = [...states.keys()].filter((row) => isDelta(states.get(row)));
        const isOfDisk = thrown instanceof Miss || isStorageError(thrown);
        if (!isOfDisk || next.length === 0) throw thrown;
        tries = MAX_TRIES;
      }
    }
  }

  /** Reads the keys again if they must be of one moment, and returns those that may have been modified. */
  private async modifiedSince({ states, levelOf, deadlineMs }: Fetch): Promise<RowName[]> {
    const rows = [...states.keys()].filter((row) => ATOMIC_LEVELS.has(levelOf(row).name));
    if (rows.length < 2) return [];
    const { reader } = this.runs;
    const reads = await this.readEach(rows, deadlineMs, (row, untilMs) =>
      reader.readLater(row, { level: levelOf(row), elements: 'none', deadlineMs: untilMs }),
    );
    return rows.filter((row, i) => {
      const read = reads[i];
      return read?.kind !== 'done' || !equalVersions(modifiedOf(read.state), modifiedOf(states.get(row)));
    });
  }

  /** Returns the large collections whose local copy no longer has the version that the replicas reported. */
  private changed(states: States): RowName[] {
    const changed: RowName[] = [];
    for (const [row, state] of states) if (!this.runs.reader.isHere(row, state)) changed.push(row);
    return changed;
  }

  /** Runs the command's handler on the states that were read from the replicas. Throws `Miss`. */
  private run(client: Client, call: RowCommand, states: States): Attempt | Promise<LongRead> {
    const { handler } = this.runs;
    if (handler.isLong(call, states)) return readInSlices(handler.server, call, client.context, states);
    if (handler.server.keyspace.areManyKeys(splittableKeys(call.command, call.args)))
      return this.runByKey(client, call, states);
    return this.runAtOnce(client, call, states);
  }

  /** Rejects with `Miss`. */
  private async runByKey(client: Client, { command, args, database }: RowCommand, states: States): Promise<LongRead> {
    const { handler } = this.runs;
    const runs: Run[] = [];
    let replyBytes = 0;
    for (const part of partsByKey(command, args)) {
      await tickEnd(handler.server.env.timers);
      handler.begin(database);
      handler.given.guess = (row) => ({ value: states.get(row) });
      const run = ownReplies(handler.run({ command, args: part, database }, client));
      runs.push(run);
      try {
        replyBytes = checkReply(run.reply, replyBytes);
      } catch (thrown) {
        throw asFault(thrown, command.name, handler.server.env.log);
      }
    }
    return { run: joinedRun(replyOfParts(command, runs), runs), isOfOneMoment: false };
  }

  private runAtOnce(client: Client, call: RowCommand, states: States): Attempt {
    const { handler } = this.runs;
    handler.begin(call.database, call.mayStream);
    for (const [row, state] of states) handler.given.give(row, state);
    if (call.command.runs !== undefined && isStandIn(client)) handler.watchLength();
    const run = handler.run(call, client);
    const { wanted, given } = handler;
    if (wanted !== undefined) return { missed: undefined, wanted };
    if (given.missed !== undefined) return { missed: given.missed };
    return ownReplies(run);
  }

  /**
   * Reads keys into `states`, skipping large collections that this node lacks, and deletes expired keys. Returns an
   * error if a key could not be read.
   */
  private async bring(
    client: Client,
    { wanted, states, levelOf, deadlineMs }: Fetch,
    read: (row: RowName, options: RowOptions) => Promise<RowRead>,
  ): Promise<ErrorReply | undefined> {
    const reads = await this.readEach(wanted, deadlineMs, (row, untilMs) => {
      const level = levelOf(row);
      return read(row, { level, deadlineMs: untilMs, session: client.cluster.sessionAt(level) });
    });
    const nowMs = this.host.server.env.clock.wallMs();
    const past: RowName[] = [];
    for (const [i, outcome] of reads.entries()) {
      const row = wanted[i] as RowName;
      const level = levelOf(row);
      if (outcome.kind === 'elsewhere') continue;
      if (outcome.kind !== 'done') return new ErrorReply(readFailureText(outcome.kind));
      client.cluster.noteRead(row, modifiedOf(outcome.state), level !== QUORUM);
      states.set(row, outcome.state);
      if (endsExpired(level) && isPast(outcome.state, nowMs)) past.push(row);
    }
    const ended = await Promise.all(past.map((row) => this.deleteExpired(client, row)));
    return ended.find((reply) => reply instanceof ErrorReply);
  }

  /**
   * Reads the keys in parallel. If they are many, it reads a few hundred at a time, each with a deadline of their own, and ends
   * at the first failure.
   */
  private async readEach(
    rows: readonly RowName[],
    deadlineMs: number,
    read: (row: RowName, deadlineMs: number) => Promise<RowRead>,
  ): Promise<RowRead[]> {
    if (!this.host.server.keyspace.areManyKeys(rows.length))
      return Promise.all(rows.map((row) => read(row, deadlineMs)));
    const reads: RowRead[] = [];
    for (let first = 0; first < rows.length; first += ROWS_IN_FLIGHT) {
      await tickEnd(this.host.server.env.timers);
      const untilMs = this.runs.deadlineMs();
      const some = await Promise.all(rows.slice(first, first + ROWS_IN_FLIGHT).map((row) => read(row, untilMs)));
      pushAll(reads, some);
      if (some.some(({ kind }) => kind !== 'done' && kind !== 'elsewhere')) break;
    }
    return reads;
  }

  /**
   * Reads a key from the replicas, but takes the elements of a large collection from this node's copy. If that copy is
   * outdated, retries a few times, because the copy usually gets the newest version just after a majority has.
   */
  private async awaitCopy(row: RowName, options: RowOptions): Promise<RowRead> {
    const { reader, transactions } = this.runs;
    for (let tries = 0; ; tries++) {
      const read = await reader.readLater(row, { ...options, elements: 'here' });
      if (read.kind !== 'elsewhere' || !read.isLarge || !transactions.hasCopy(row) || tries >= MAX_TRIES) return read;
    }
  }

  /**
   * Any command that runs as a write deletes its key if the key has expired. OBJECT does nothing else, and publishes no
   * `keymiss`.
   */
  private deleteExpired(client: Client, row: RowName): Promise<Reply> {
    const words = Args.of('object', 'refcount', keyOfHead(Buffer.from(row, 'latin1')));
    const run = this.runs.part(client, this.host.table.resolve(words) as AnyCommand, words, row);
    run.change();
    return whenSettled(run);
  }
}
