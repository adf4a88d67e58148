/**
 * Supplies a search query with its data in a cluster. It asks as many replicas of each slot for their matches as the
 * client's consistency level requires, and reads the matching keys at that level.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { Sliced } from '../../commands/sliced.ts';
import type { IndexFigures, StatisticsRequest } from '../index/local-search.ts';
import { INDEXED_DATABASE } from '../../keyspace/rows/row-key.ts';
import { rowNameOf } from '../../keyspace/rows/row-namer.ts';
import { CommandError } from '../../commands/errors.ts';
import { centresOf, type Level, ONE, QUORUM } from '../../repl/coordinator/level.ts';
import type { Tally } from '../../repl/register/quorum.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { Statistics } from '../query/search.ts';
import { bytesOf } from '../../util/bytes.ts';
import type { Client } from '../../dispatch/client.ts';
import type { Inspect, QuerySource, Replicas } from '../service/query-run.ts';
import type { ListRequest, ReplicaList } from '../service/replica-lists.ts';
import { awaited } from '../../commands/waiting.ts';
import type { ClusterLevels } from '../../dispatch/cluster/cluster-levels.ts';
import { KeyReads, type KeyReadsDeps } from './key-reads.ts';
import type { Demand } from '../../routing/scans/choice-rounds.ts';
import { type AskDeps, ReplicaAsks } from './replica-asks.ts';
import type { ReplicaChoice } from '../../routing/scans/replica-choice.ts';
import { addStatistics } from '../query/statistics.ts';

export interface ClusterSourceDeps extends AskDeps, KeyReadsDeps {
  readonly env: AskDeps['env'];
  readonly view: AskDeps['view'];
  readonly levels: ClusterLevels;
}

export class ClusterSource implements QuerySource {
  private readonly deps: ClusterSourceDeps;
  private readonly level: Level;
  private readonly asks: ReplicaAsks;
  private readonly reads: KeyReads;

  /** Throws `CommandError` if the client's level cannot be met. */
  constructor(deps: ClusterSourceDeps, client: Client, query: StatisticsRequest) {
    const level = levelOfQuery(deps, client, query.search.definition.prefixes);
    this.deps = deps;
    this.level = level;
    this.asks = new ReplicaAsks(deps, query);
    this.reads = new KeyReads(deps, { client, level, nowMs: query.nowMs });
  }

  /**
   * Returns the index's word statistics, summed over one replica of each slot. One replica is enough, because the
   * statistics only weight words in scores and need not be exact.
   */
  *statistics(): Sliced<Statistics> {
    const { asks } = this;
    const answers = yield* asks.withChoice(this.demandOf(ONE), (choice) =>
      asks.ask(choice, () => ({ kind: 'statistics' })),
    );
    return answers.map(({ statistics }) => statistics).reduce(addStatistics);
  }

  /**
   * Returns the index's figures for FT.INFO, summed over one replica of each slot. Only the progress of building the
   * index is taken from all reachable replicas.
   */
  *figures(): Sliced<IndexFigures> {
    const once = yield* this.figuresOf(this.demandOf(ONE));
    const { slots, builtSlots } = yield* this.figuresOf(allOf(this.demandOf(ONE)));
    return { ...once, builtSlots: Math.floor((once.slots * builtSlots) / slots) };
  }

  withReplicas<T>(work: (replicas: Replicas) => Sliced<T>): Sliced<T> {
    // At level `session`, ask every reachable replica. A write of the session may have reached only one replica, and
    // this node does not know which.
    const demand = this.level.name === 'session' ? allOf(this.demandOf(ONE)) : this.demandOf(this.level);
    return this.asks.withChoice(demand, (choice) => work(replicasOf(this.asks, choice)));
  }

  read<R>(keys: readonly ByteText[], inspect: Inspect<R>): Sliced<readonly R[]> {
    return awaited(this.reads.read(keys, inspect));
  }

  private *figuresOf(demand: Demand): Sliced<IndexFigures> {
    const { asks } = this;
    const answers = yield* asks.withChoice(demand, (choice) => asks.ask(choice, () => ({ kind: 'figures' })));
    return answers.map(({ figures }) => figures).reduce(addFigures);
  }

  private demandOf(level: Level): Demand {
    const { view } = this.deps;
    const centreOf = (member: MemberId): string =>
      view.topology?.members.find(({ id }) => id === member)?.dataCentre ?? '';
    const centres = (tally: Tally): readonly number[] => centresOf(tally, view.self, centreOf);
    return () => (tally, mask) => level.isEnoughToRead(tally, mask, centres);
  }
}

/**
 * Returns a rule for choosing replicas that requires every available replica of a slot. The rule also requires that
 * those replicas satisfy `least`.
 */
function allOf(least: Demand): Demand {
  return (members) => {
    const isEnough = least(members);
    return (tally, mask) => isEnough(tally, mask) && members.every((member) => (tally.bitOf(member) & ~mask) === 0);
  };
}

function replicasOf(asks: ReplicaAsks, choice: ReplicaChoice): Replicas {
  return {
    bucketOf: (key) => choice.bucketOf(key),
    replicasOf: (bucket) => choice.replicasOf(bucket),
    bucketOfSlot: (slot) => choice.layout.ofSlot[slot] as number,
    get count() {
      return choice.bucketsByMember().size;
    },
    *tables(request, buckets) {
      const isDigested = !request.withKeys && this.count > 1;
      const questionFor = (member: MemberId) =>
        ({
          kind: 'table',
          request: isDigested ? { ...request, supplied: choice.bucketsLedBy(member) } : request,
        }) as const;
      return (yield* asks.ask(choice, questionFor, buckets)).map(({ table }) => table);
    },
    list: (request, statistics) => listsOf(asks, choice, request, statistics),
  };
}

function* listsOf(
  asks: ReplicaAsks,
  choice: ReplicaChoice,
  request: ListRequest,
  statistics: Statistics,
): Sliced<ReplicaList[]> {
  const answers = yield* asks.ask(choice, () => ({ kind: 'list', request, statistics }), request.byKey?.buckets);
  return answers.map(({ list }) => list);
}

/** Returns the level at which the client would read keys with these prefixes, or `quorum` if their levels differ. */
function levelOfQuery({ levels, keyspace }: ClusterSourceDeps, client: Client, prefixes: readonly ByteText[]): Level {
  const database = keyspace.physicalDatabase(INDEXED_DATABASE);
  const found = new Set<Level>();
  for (const prefix of prefixes) {
    const row = rowNameOf(database, bytesOf(prefix), 0, prefix.length);
    const level = levels.levelOf(client, row, true);
    const error = levels.levelErrorFor(level, row);
    if (error !== undefined) throw new CommandError(error);
    found.add(level);
  }
  const [only] = found;
  return only !== undefined && found.size === 1 ? only : QUORUM;
}

function addFigures(a: IndexFigures, b: IndexFigures): IndexFigures {
  return {
    documents: a.documents + b.documents,
    failures: a.failures + b.failures,
    lastFailure: a.lastFailure ?? b.lastFailure,
    attributeFailures: [...(a.attributeFailures ?? []), ...(b.attributeFailures ?? [])],
    entries: a.entries + b.entries,
    slots: a.slots + b.slots,
    builtSlots: a.builtSlots + b.builtSlots,
  };
}
