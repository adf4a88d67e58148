/**
 * Runs commands on whole databases in a cluster: DBSIZE, SCAN, KEYS, RANDOMKEY, KV.RANGE, FLUSHDB and FLUSHALL. Any
 * node answers for the whole cluster, by asking a quorum of each slot's replicas. At a shard port the commands cover
 * only the slots of which this node is shown as master (dispatch/cluster/shard.ts). KV.RANGE is the exception, because Redis
 * Cluster clients do not know it.
 *
 * A SCAN cursor is valid at every node (commands/keys/scan-tokens.ts).
 *
 * A flush sets a flush marker in each slot that has keys. A key that is written during the flush may or may not be
 * deleted. Every key that was acknowledged before the flush began is gone when the flush is answered.
 */

import { retryMs } from '../../background/retry.ts';
import { sleep } from '../../env/env.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import { INDEXED_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { Coordinator } from '../../repl/coordinator/coordinator.ts';
import { raiseMarks } from '../../repl/replica/flush-core.ts';
import { markRowOf } from '../../keyspace/rows/row-name.ts';
import { KeyCounts } from '../../repl/reads/key-counts.ts';
import type { SlotQuorums } from '../../repl/reads/slot-quorums.ts';
import { RowLists } from '../../repl/reads/row-lists.ts';
import type { RowReader } from '../../repl/reads/row-reader.ts';
import { EVERY_DATABASE } from '../../keyspace/state/slot-marks.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { Args } from '../../commands/args.ts';
import type { AnyCommand, Client } from '../../dispatch/client.ts';
import { CommandError } from '../../commands/errors.ts';
import { asFault } from '../../dispatch/handler-faults.ts';
import { DAMAGED_ROW, FLUSHED_IN_PART, NO_SWAP, UNLISTED } from '../../commands/errors-cluster.ts';
import { ErrorReply, OK, ownBytes, type Reply } from '../../commands/reply.ts';
import { QUORUM } from '../../repl/coordinator/level.ts';
import { standInFor } from '../../dispatch/no-connection.ts';
import { WholeWanted } from '../../dispatch/scripts/script-wholes.ts';
import type { Server } from '../../dispatch/server-state.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { View } from '../../keyspace/rows/view.ts';
import { must } from '../../util/assert.ts';
import { overTicks } from '../../commands/sliced.ts';
import { ALL_SLOTS, WholeCounts } from './whole-counts.ts';
import { WholeRows } from './whole-rows.ts';
import { coverageOf, coveredRangesOf, flushCoverageOf, type CoversSlot } from '../../dispatch/cluster/shard.ts';
import type { ChoiceDeps } from './choice-rounds.ts';

/** How many queries on whole databases, such as KEYS, one script may make. The script restarts after each query. */
const MAX_DATABASE_QUERIES = 1_000;

/** How many flush markers are written concurrently. */
const FLUSH_WIDTH = 256;

export class ClusterKeyspace {
  private readonly server: Server;
  private readonly coordinator: Coordinator;
  private readonly reader: RowReader;
  private readonly lists: RowLists;
  private readonly spacings = new Map<number, number>();
  private readonly counts: KeyCounts;
  private readonly replicas: ChoiceDeps;

  constructor(options: {
    server: Server;
    coordinator: Coordinator;
    reader: RowReader;
    quorums: SlotQuorums;
    replicas: ChoiceDeps;
  }) {
    this.server = options.server;
    this.coordinator = options.coordinator;
    this.reader = options.reader;
    this.lists = new RowLists(options.quorums, options.coordinator);
    this.counts = new KeyCounts(options.quorums, this.lists);
    this.replicas = options.replicas;
  }

  /**
   * Runs a command on one or all databases. The caller must not change `args` until the command ends. Errors are
   * returned as replies.
   */
  async run(client: Client, command: AnyCommand, args: Args, logical = client.database): Promise<Reply> {
    try {
      return await this.reply(client, command, args, logical);
    } catch (thrown) {
      if (thrown instanceof CommandError) return thrown.reply;
      if (thrown instanceof DamagedError) return new ErrorReply(DAMAGED_ROW);
      throw thrown;
    }
  }

  private async reply(client: Client, command: AnyCommand, args: Args, logical: number): Promise<Reply> {
    if (command.needsUnsharedRows === true) return new ErrorReply(NO_SWAP);
    const { keyspace, env, cluster } = this.server;
    const { lists, counts: blocks, reader, replicas } = this;
    const covers = (): CoversSlot | undefined => (isOfShard(command) ? coverageOf(client, cluster) : undefined);
    const wallMs = (): number => this.server.following.expiryMs(client, command, env.clock.wallMs());
    const deadlineMs = (): number => this.deadlineMs();
    const database = keyspace.physicalDatabase(logical);
    const counts = new WholeCounts(
      this.counts,
      () => (isOfShard(command) ? coveredRangesOf(client, cluster) : undefined) ?? ALL_SLOTS,
    );
    const { spacings } = this;
    const rows = new WholeRows({
      lists,
      spacings,
      blocks,
      reader,
      replicas,
      database,
      covers,
      counts,
      wallMs,
      deadlineMs,
    });
    const view = new View(keyspace, keyspace.store, rows);
    view.waitsForHeld = false;
    const reply = await this.runHandler(view, command, args, client.context, logical);
    if (view.flushes.size === 0) return reply;
    const flushed = view.flushes.size === 1 ? database : EVERY_DATABASE;
    const outcome = await this.flush(flushed, () => flushCoverageOf(client, cluster));
    if (outcome === OK && view.flushes.has(keyspace.physicalDatabase(INDEXED_DATABASE)))
      await this.server.indexCatalog.dropAll();
    return outcome;
  }

  /**
   * Runs the command's handler. Each time the handler throws `Miss`, fetches the missing data and restarts the handler.
   */
  private async runHandler(
    view: View,
    command: AnyCommand,
    args: Args,
    context: Client['context'],
    database: number,
  ): Promise<Reply> {
    const { clock, timers, log } = this.server.env;
    for (;;) {
      view.begin(database, clock.wallMs());
      try {
        const slices = command.runSliced?.(view, args, context);
        if (slices === undefined) return await must(command.run, 'the command has a handler')(view, args, context);
        const first = slices.next();
        return first.done === true ? first.value : await overTicks(slices, first.value, timers);
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw asFault(thrown, command.name, log);
        await thrown.load();
      }
    }
  }

  /** Runs a command on a whole database, such as KEYS, that a script has called, and passes the reply to `wanted`. */
  async tell(client: Client, wanted: WholeWanted): Promise<void> {
    const { command, args, database } = wanted;
    wanted.answer(ownBytes(await this.run(this.askerFor(client, wanted), command, args, database)));
  }

  /**
   * Runs `work`. Whenever a script in `work` queries a whole database, fetches the answer and restarts `work`. Returns
   * `tooOften` if there are too many such queries.
   */
  async telling<T>(client: Client, tooOften: T, work: (isRestart: boolean) => Promise<T>): Promise<T> {
    for (let round = 0; round <= MAX_DATABASE_QUERIES; round++) {
      try {
        return await work(round > 0);
      } catch (thrown) {
        if (!(thrown instanceof WholeWanted)) throw thrown;
        await this.tell(client, thrown);
      }
    }
    return tooOften;
  }

  /** The shape of a reply must follow the script's protocol, not its caller's. Those about a shard have only one shape. */
  private askerFor(client: Client, { command, protocol, database }: WholeWanted): Client {
    if (protocol === client.protocol || isOfShard(command)) return client;
    const asker = standInFor(this.server, { isResp3: protocol === 3, database });
    asker.caller = client;
    asker.cluster.choose(QUORUM);
    return asker;
  }

  private deadlineMs(): number {
    return this.coordinator.nowMs() + this.replicas.requestTimeoutMs();
  }

  // --- flushes -----------------------------------------------------------------------------------------------------

  /** Flushes one database, or all of them, by setting the flush marker in every slot that has keys to delete. */
  private async flush(database: number, coverage: () => CoversSlot | undefined): Promise<Reply> {
    const occupied = await this.counts.occupied(ALL_SLOTS, database);
    if (occupied === undefined) return new ErrorReply(UNLISTED);
    const covers = coverage();
    const slots = covers === undefined ? occupied : occupied.filter(covers);
    for (let at = 0; at < slots.length; at += FLUSH_WIDTH) {
      const marked = await Promise.all(slots.slice(at, at + FLUSH_WIDTH).map((slot) => this.mark(slot, database)));
      if (marked.includes(false)) return new ErrorReply(FLUSHED_IN_PART);
    }
    return OK;
  }

  /**
   * Sets the flush marker of one slot. Returns false if the write was not confirmed in time. A concurrent flush at
   * another node can make the write uncertain. The write is safe to retry, since a marker's timestamp only rises.
   */
  private async mark(slot: number, database: number): Promise<boolean> {
    const untilMs = this.deadlineMs();
    const { random, timers } = this.server.env;
    while (!(await this.tryToMark(slot, database, untilMs))) {
      if (this.coordinator.nowMs() >= untilMs) return false;
      await sleep(timers, retryMs.REQUEST * (1 + random.next()));
    }
    return true;
  }

  private tryToMark(slot: number, database: number, deadlineMs: number): Promise<boolean> {
    const change = (state: Uint8Array | undefined, ballot: Version): { state: Uint8Array; reply: undefined } => ({
      state: raiseMarks(state, database, ballot),
      reply: undefined,
    });
    return new Promise((resolve) =>
      this.coordinator.change(markRowOf(slot), change, deadlineMs, (outcome) => resolve(outcome.kind === 'done')),
    );
  }
}

/**
 * At a shard port, two kinds of command cover only the slots of which this node is shown as master: those that name a
 * slot, and those that Redis Cluster clients send to every node. Clients do that if COMMAND lists a `request_policy`
 * tip for the command.
 */
function isOfShard({ slotAt, tips }: AnyCommand): boolean {
  return slotAt !== undefined || tips?.some((tip) => tip.startsWith('request_policy:')) === true;
}
