/** The approximate search for the nearest vectors, in several segments at once. See docs/design/vectors.md. */

import { Heap } from '../../../util/heap.ts';
import { ascending, Least, placeOfLeast } from '../../../util/least.ts';
import { cost, type Sliced } from '../../../keyspace/rows/reading.ts';
import { type Candidate, MAX_CANDIDATES, type Probe } from './probe.ts';

/** Among n documents, a search estimates at least effort × n to this power. */
const LEAST_CODES_POWER = 2 / 3;

/** At this effort, a search ends when the later half of its codes has led to nothing. */
const EFFORT_OF_HALF = 10;

/** Each round multiplies the estimated codes by this. Shorter rounds would measure more candidates in vain. */
const ROUND_GROWTH = 1.2;

export interface NearestWanted {
  readonly count: number;
  /** The caller has `count` documents within this distance already. Otherwise it is infinite. */
  readonly within: number;
}

interface Partition {
  readonly probe: Probe;
  readonly number: number;
  readonly rank: number;
}

/**
 * Has the probes measure the documents that are probably the nearest. Returns a distance within which they and the caller
 * have `count` documents, or else infinity. Requires: there is a probe.
 */
export function* findNearest(probes: readonly Probe[], wanted: NearestWanted): Sliced<number> {
  const { effort } = probes[0] as Probe;
  const ranking = new Reranking(wanted, effort);
  const { candidates } = ranking;
  const rounds = new Rounds(
    effort,
    probes.reduce((sum, { documents }) => sum + documents, 0),
  );
  const partitions = new Heap<Partition>((a, b) => ascending(a.rank, b.rank));
  for (const probe of probes) {
    for (const outlier of probe.outliers()) candidates.push(outlier);
    yield* ranking.measure(Infinity);
    addPartitions(probe, partitions);
    if (probe.view.reading.isDue) yield* probe.view.reading.rest();
  }
  for (let next = partitions.pop(); next !== undefined; next = partitions.pop()) {
    rounds.codes += yield* next.probe.scan(next.number, ranking.limit, candidates);
    // An early limit keeps most codes from becoming candidates.
    if (ranking.limit === Infinity) yield* ranking.measure(wanted.count);
    const endsRound = rounds.isComplete && partitions.top?.rank !== -Infinity;
    if (endsRound || candidates.size > MAX_CANDIDATES) yield* ranking.measure(Infinity);
    if (endsRound && !rounds.next(ranking.gains) && ranking.limit < Infinity) break;
  }
  yield* ranking.measure(Infinity);
  return ranking.limit;
}

/** The best partition of each segment precedes all others, since a vector that equals the query would be there. */
function addPartitions(probe: Probe, partitions: Heap<Partition>): void {
  const ranks = probe.ranks();
  const best = placeOfLeast(ranks);
  for (let number = 0; number < ranks.length; number++)
    partitions.push({ probe, number, rank: number === best ? -Infinity : (ranks[number] as number) });
}

/**
 * Decides how many partitions are read. A search ends once it has gone on for long enough after its last gain. So it reads
 * more where the vectors form no clusters.
 */
class Rounds {
  /** The codes of wanted documents that have been estimated. */
  codes = 0;
  /** The search ends at this many times the codes that it had at its last gain. */
  private readonly patience: number;
  private searchEnd: number;
  private roundEnd: number;
  private gains = 0;

  constructor(effort: number, documents: number) {
    this.patience = 1 + effort / EFFORT_OF_HALF;
    this.searchEnd = effort * documents ** LEAST_CODES_POWER;
    this.roundEnd = this.searchEnd / this.patience;
  }

  get isComplete(): boolean {
    return this.codes >= this.roundEnd;
  }

  /** Ends a round, after which the search has had this many gains. Returns whether another is worthwhile. */
  next(gains: number): boolean {
    if (gains > this.gains) this.searchEnd = this.patience * this.codes;
    this.gains = gains;
    this.roundEnd = Math.min(ROUND_GROWTH * this.codes, this.searchEnd);
    return this.codes < this.searchEnd;
  }
}

/** Measures the exact distances of candidates, the most promising one first. */
class Reranking {
  readonly candidates = new Heap<Candidate>((a, b) => ascending(a.bound, b.bound));
  /** A document that is further away is not wanted. */
  limit: number;
  /** How many documents were among the leaders when they were measured. */
  gains = 0;
  private readonly results: Least;
  /** One or two results would change too rarely to show whether the search still makes progress. */
  private readonly leaders: Least;

  constructor({ count, within }: NearestWanted, effort: number) {
    this.limit = within;
    this.results = new Least(count);
    this.leaders = new Least(Math.max(count, effort));
  }

  /** Takes up to this many candidates, while they may be within the limit. */
  *measure(most: number): Sliced<void> {
    const { candidates, results, leaders } = this;
    for (let left = most; left > 0 && candidates.size > 0; left--) {
      const { id, bound, probe } = candidates.pop() as Candidate;
      const { reading } = probe.view;
      reading.spend(cost.STEP);
      if (reading.isDue) yield* reading.rest();
      if (bound > this.limit) {
        candidates.clear();
        return;
      }
      const distance = yield* probe.measure(id);
      if (distance === undefined) continue;
      if (leaders.add(distance)) this.gains++;
      if (results.add(distance)) this.limit = Math.min(this.limit, results.greatest);
    }
  }
}
