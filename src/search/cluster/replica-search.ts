/**
 * Answers the SEARCH requests (search-codec.ts) of a query at one replica, from that replica's local indexes.
 *
 * Invariant: a list or table of matches reflects every write that this replica had accepted when the request arrived, or else
 * reports the written key as locked. To ensure that, the replica first waits as it does for a READ: for journal entries
 * that it has not yet applied, and for its own pipelined writes whose outcome is still open. Then, within one tick, it
 * checks that it serves the slots, lists the locked keys and takes its snapshot.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import { CommandError } from '../../commands/errors.ts';
import { overTicks, type Sliced } from '../../commands/sliced.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { monotonicMs } from '../../env/env.ts';
import type { StatisticsRequest } from '../index/local-search.ts';
import { NOT_ASKED } from '../../keyspace/rows/buckets.ts';
import type { LockedRows } from '../../keyspace/rows/locked-rows.ts';
import { keyOfHead, INDEXED_DATABASE } from '../../keyspace/rows/row-key.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { Replica } from '../../repl/replica/replica.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { coversKey, type IndexDefinition } from '../query/definition.ts';
import { SearchError } from '../query/search-error.ts';
import type { Search } from '../query/search.ts';
import { bytesOf, latin1 } from '../../util/bytes.ts';
import { asFault } from '../../dispatch/handler-faults.ts';
import { listLocally } from '../service/local-lists.ts';
import { whenCompiled } from '../service/query-run.ts';
import type { Searches } from '../service/searches.ts';
import { awaited } from '../../commands/waiting.ts';
import type { Server } from '../../dispatch/server-state.ts';
import { layoutOf, type Selection } from '../../routing/scans/bucket-layout.ts';
import type { Question, ReplicaAnswer, ReplicaRequest } from './search-codec.ts';
import { compileInTime } from '../index/query-job.ts';
import type { Handler } from '../../cluster/peers.ts';

/**
 * The most searches that run at this replica at once, since each holds a snapshot and its matches. Further requests are
 * refused, and their senders ask another replica or retry later.
 */
const MAX_SEARCHES = 1_024;

/** A table for another node is encoded and decoded within one tick, so it may be smaller than that node allows. */
const MAX_SENT_TABLE_BYTES = 8 * 2 ** 20;

function withinMessage(question: Question): Question {
  if (question.kind !== 'table') return question;
  const maxBytes = Math.min(question.request.maxBytes, MAX_SENT_TABLE_BYTES);
  return { ...question, request: { ...question.request, maxBytes } };
}

export interface ReplicaSearchOptions {
  readonly server: Server;
  readonly searches: Searches;
  readonly view: Pick<ClusterView, 'topology'>;
  readonly replica: Replica;
  readonly locked: LockedRows;
}

/** The topology epoch in which a SEARCH request was made, and the request's deadline on this node's monotonic clock. */
export interface Occasion {
  readonly epoch: number;
  readonly deadlineMs: number;
}

export class ReplicaSearch {
  private readonly options: ReplicaSearchOptions;
  private running = 0;

  constructor(options: ReplicaSearchOptions) {
    this.options = options;
  }

  /** Answers a SEARCH request from another node. Throws `DamagedError`. */
  readonly serve: Handler<ReplicaRequest, ReplicaAnswer> = (request, { epoch, timeLeftMs }) => {
    const { server } = this.options;
    const { buckets, nowMs, id, search } = request;
    const question = withinMessage(request.question);
    const definition = this.options.searches.catalog.definitionOf(id) ?? request.definition;
    const occasion = { epoch, deadlineMs: monotonicMs(server.env.clock) + timeLeftMs };
    return this.answer({ buckets, nowMs, id, definition, search, question }, occasion);
  };

  /**
   * Answers a SEARCH request from the local indexes. If the request comes from this node, the caller passes the
   * compiled query as `search`, so that it is not compiled again.
   */
  async answer(request: ReplicaRequest, occasion: Occasion, search?: Search): Promise<ReplicaAnswer> {
    if (this.running >= MAX_SEARCHES) return this.refusal();
    const { log, timers } = this.options.server.env;
    this.running++;
    try {
      const slices = this.whileAwaited(this.run(request, search, occasion.epoch), occasion.deadlineMs);
      const first = slices.next();
      return first.done === true ? first.value : await overTicks(slices, first.value, timers);
    } catch (thrown) {
      if (isStorageError(thrown)) return this.refusal();
      const fault = thrown instanceof SearchError ? thrown : asFault(thrown, 'a query of another node', log);
      if (fault instanceof SearchError || fault instanceof CommandError)
        return { kind: 'failed', error: fault.message };
      throw fault;
    } finally {
      this.running--;
    }
  }

  private *run(request: ReplicaRequest, known: Search | undefined, epoch: number): Sliced<ReplicaAnswer> {
    const compile = (): { search: Search } => ({ search: compileInTime(request.definition, request.search) });
    const search = known ?? (yield* whenCompiled(compile)).search;
    const { server, view, replica } = this.options;
    const { id, nowMs, question } = request;
    const { topology } = view;
    // Bucket numbers are derived from the topology, so the sender and this node must have the same epoch.
    if (topology?.epoch !== epoch) return this.refusal();
    const buckets = layoutOf(topology).select(request.buckets);
    if (question.kind === 'list' || question.kind === 'table') {
      const shown = replica.claims.whenReadable();
      if (shown !== undefined) yield shown;
      const written = replica.journals.whenEntriesWritten(buckets.slots);
      if (written !== undefined && !(yield* awaited(written))) return this.refusal();
    }
    if (view.topology !== topology || !replica.ownsAll(buckets.slots)) return this.refusal();
    const { indexes } = this.options.searches;
    const query: StatisticsRequest = { id, search, buckets, nowMs };
    if (question.kind === 'figures') return { kind: 'figures', figures: indexes.figures(search.definition, buckets) };
    if (question.kind === 'statistics') {
      return { kind: 'statistics', statistics: yield* indexes.statistics(query) };
    }
    const locked = this.lockedKeys(search.definition, buckets);
    const sequence = server.keyspace.store.lastSequence;
    const answer: ReplicaAnswer =
      question.kind === 'table'
        ? { kind: 'table', table: yield* indexes.table({ ...question.request, ...query, locked }) }
        : { kind: 'list', list: yield* listLocally(indexes, query, { ...question, locked }) };
    if (!replica.isDurable(sequence)) yield new Promise<void>((resolve) => replica.whenDurable(sequence, resolve));
    return answer;
  }

  /**
   * Runs a search step by step. Abandons it with a refusal once the request's deadline has passed or this node is
   * stopping.
   */
  private *whileAwaited(slices: Sliced<ReplicaAnswer>, deadlineMs: number): Sliced<ReplicaAnswer> {
    const { server } = this.options;
    try {
      while (!server.isClosing && monotonicMs(server.env.clock) < deadlineMs) {
        const step = slices.next();
        if (step.done === true) return step.value;
        yield step.value;
      }
      return this.refusal();
    } finally {
      slices.return(this.refusal());
    }
  }

  private lockedKeys(definition: IndexDefinition, { ofSlot }: Selection): ByteText[] {
    const { server, locked } = this.options;
    const database = server.keyspace.physicalDatabase(INDEXED_DATABASE);
    const rows = locked.select((row) => row.charCodeAt(2) === database && ofSlot[slotOfRow(row)] !== NOT_ASKED);
    return [...rows.keys()].map((row) => latin1(keyOfHead(bytesOf(row)))).filter((key) => coversKey(definition, key));
  }

  private refusal(): ReplicaAnswer {
    return { kind: 'refused', epoch: this.options.view.topology?.epoch ?? 0 };
  }
}
