/**
 * Fetches what this replica lacks to reach a version of a large collection from its own: the deltas that it has missed,
 * and the corrections for those that it should not have applied (delta-source.ts). Both go into the delta log, and the
 * next ACCEPT applies them.
 *
 * Invariants: a row has one fetch at a time. It waits neither for a whole copy, nor for a late replica that a majority
 * can do without.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { type ClusterView, isPrompt } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Peers } from '../../cluster/peers.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { downOf, lateOf, tallyOf } from '../register/quorum.ts';
import { type DeltaLog, MAX_CHANGES_BYTES } from './delta-log.ts';
import { DELTAS, type DeltasAnswer } from './delta-source.ts';

const MAX_RUNNING = 16;

/** Beyond this many rows a fetch fails at once, and the row's next write or repair asks again. */
const MAX_FETCHES = 10_000;

/** How much of its own latest deltas a replica sends at first, and then if no fork was among them. */
const SHOWN = [
  { count: 4, bytes: 16 * 1024 },
  { count: 256, bytes: MAX_CHANGES_BYTES },
];

/** Another replica of a row. */
export interface RowSource {
  readonly id: MemberId;
  /** Whether it is down, or is late while the prompt replicas are a majority. */
  readonly isSpared: boolean;
  readonly isLate: boolean;
  /** Whether it runs a release that does not answer DELTAS. */
  readonly isOutdated: boolean;
  /** Whether it may be asked for two parts of a copy at a time. */
  readonly readsAhead?: boolean;
}

/** Returns the other replicas of a slot, the prompt ones first. */
export function sourcesOf(view: ClusterView, slot: number): RowSource[] {
  const tally = tallyOf(view.replicas(slot));
  const spared = lateOf(view, tally) | downOf(view, tally);
  return tally.members
    .filter((id) => id !== view.self)
    .sort((a, b) => Number(isPrompt(view, b)) - Number(isPrompt(view, a)))
    .map((id) => ({
      id,
      isSpared: (spared & tally.bitOf(id)) !== 0,
      isLate: view.isLate(id),
      isOutdated: !view.supports(id, 'corrections'),
      readsAhead: view.supports(id, 'copy-ahead'),
    }));
}

/** `too far`: the version exists, but takes a whole copy. `unavailable`: no replica that has answered has it. */
export type FetchOutcome = 'fetched' | 'too far' | 'unavailable';

export interface DeltaFetchesOptions {
  readonly peers: Pick<Peers, 'ask'>;
  readonly deltas: DeltaLog;
  readonly counts: { changesCopied: number; elementsCorrected: number };
  sources(row: RowName): readonly RowSource[];
}

interface Fetch {
  readonly row: RowName;
  readonly have: Version;
  readonly wanted: Version;
  readonly ended: ((outcome: FetchOutcome) => void)[];
}

export class DeltaFetches {
  private readonly options: DeltaFetchesOptions;
  private readonly fetches = new Map<RowName, Fetch>();
  private readonly queued = new Set<Fetch>();
  private running = 0;
  private readonly life = new Lifetime();

  constructor(options: DeltaFetchesOptions) {
    this.options = options;
  }

  get size(): number {
    return this.fetches.size;
  }

  /** Does nothing if the row is being fetched already. */
  start(row: RowName, have: Version, wanted: Version, ended: (outcome: FetchOutcome) => void): void {
    if (this.fetches.has(row) || this.fetches.size >= MAX_FETCHES) return;
    const fetch = { row, have, wanted, ended: [ended] };
    this.fetches.set(row, fetch);
    this.queued.add(fetch);
    void this.runNext();
  }

  /** Calls `ended` when the row's fetch is over. Returns false if there is none. */
  whenOver(row: RowName, ended: (outcome: FetchOutcome) => void): boolean {
    return this.fetches.get(row)?.ended.push(ended) !== undefined;
  }

  /** Ends the row's fetch, if it has one. */
  cancel(row: RowName): void {
    if (this.fetches.size > 0) this.end(this.fetches.get(row), 'unavailable');
  }

  /** The rows that are being fetched. */
  rows(): Iterable<RowName> {
    return this.fetches.keys();
  }

  close(): void {
    this.life.end();
  }

  private async runNext(): Promise<void> {
    const [fetch] = this.queued;
    if (fetch === undefined || this.running >= MAX_RUNNING) return;
    this.queued.delete(fetch);
    this.running++;
    const outcome = await this.run(fetch);
    this.running--;
    if (this.life.isOver) return;
    this.end(fetch, outcome);
    void this.runNext();
  }

  private end(fetch: Fetch | undefined, outcome: FetchOutcome): void {
    if (fetch === undefined || this.fetches.get(fetch.row) !== fetch) return;
    this.fetches.delete(fetch.row);
    this.queued.delete(fetch);
    for (const ended of fetch.ended) ended(outcome);
  }

  private async run(fetch: Fetch): Promise<FetchOutcome> {
    const { deltas, counts, sources } = this.options;
    const { row, have, wanted } = fetch;
    let outcome: FetchOutcome = 'unavailable';
    for (const source of sources(row)) {
      if (source.isSpared) continue;
      const answer = source.isOutdated ? { found: undefined } : await this.ask(source, fetch);
      if (answer === undefined) continue;
      if (answer.found === undefined) {
        outcome = 'too far';
        continue;
      }
      const { fork, missed, corrections } = answer.found;
      for (const { version, state } of missed) deltas.add(row, version, state);
      const to = missed.at(-1)?.version ?? fork;
      if (!equalVersions(fork, have)) deltas.addRewind(row, { from: have, fork, to, corrections });
      counts.changesCopied += missed.length;
      counts.elementsCorrected += corrections.length;
      // The source may itself hold a version that was not chosen, and so lack the wanted one.
      if (deltas.path(row, fork, wanted) !== undefined) return 'fetched';
    }
    return outcome;
  }

  private async ask({ id, isLate }: RowSource, { row, have, wanted }: Fetch): Promise<DeltasAnswer | undefined> {
    const { peers, deltas } = this.options;
    let answer: DeltasAnswer | undefined;
    let shown = -1;
    for (const limits of SHOWN) {
      const latest = deltas.leadingTo(row, have, limits);
      if (latest.length === shown) break;
      shown = latest.length;
      answer = await peers.ask(id, DELTAS, { row, wanted, have, latest }, { epoch: 0, untilLate: !isLate });
      if (answer === undefined || answer.found !== undefined) break;
    }
    return answer;
  }
}
