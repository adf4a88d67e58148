/** Compares two servers or clusters: numbers of keys, each key's type, content and deadline, the functions, and the names of the indexes. */

import { equalBytes, textOf } from '../util/bytes.ts';
import type { Env } from '../env/env.ts';
import { sleep } from '../env/env.ts';
import { oneLine } from '../util/one-line.ts';
import type { RowFilter } from './file-import.ts';
import { indexName } from './index-words.ts';
import { differenceOf, fitsEveryFollower } from './key-difference.ts';
import type { RemoteDataset } from './remote-dataset.ts';
import type { RemoteKey } from './remote-keys.ts';
import { RemoteError } from './remote-server.ts';
import { rowName } from './row-sink.ts';

export interface CompareOptions {
  readonly source: RemoteDataset;
  readonly target: RemoteDataset;
  readonly filter: RowFilter;
  /** Compares so many keys of each database, or undefined for all. */
  readonly sample: number | undefined;
  readonly env: Pick<Env, 'clock' | 'timers'>;
  /** Whether to count apart what an older Redis or Valkey, or one with fewer modules or databases, cannot hold. */
  readonly expectsLeftOut?: boolean;
  /** Called for each difference. */
  readonly tell: (what: string) => void;
  /** Called with the number of keys that have been compared so far. */
  readonly advance?: (keys: number) => void;
}

export interface Compared {
  /** Keys that were compared. */
  keys: number;
  /** Keys, libraries and indexes that differ or are on one side only. */
  different: number;
  /** With `expectsLeftOut`, those among them that the target may be unable to hold. */
  leftOut: number;
}

/** A key that differs may just be written: it is looked at again so often, after such a time. */
const LOOKS = 5;
const LOOK_MS = 300;

/** Rejects if some of the wanted keys could not be compared. */
export async function compareServers(options: CompareOptions): Promise<Compared> {
  const { source, target, filter } = options;
  const all = new Set([...(await source.databases()), ...(await target.databases())]);
  const total = { keys: 0, different: 0, leftOut: 0 };
  for (const database of [...all].sort((a, b) => a - b)) {
    if (filter.databases?.has(database) === false) continue;
    for (const dataset of [source, target]) await dataset.select(database);
    await new DatabaseCompare(options, database, total).run();
  }
  if (!isFiltered(filter)) {
    total.different += await compareLibraries(options);
    const indexes = await compareIndexes(options);
    total.different += indexes;
    if (options.expectsLeftOut === true) total.leftOut += indexes;
  }
  for (const dataset of [source, target]) await dataset.checkSlotsUnchanged();
  return total;
}

/** The last line of a comparison. It says so if only a part of the keys was asked for. */
export function summaryOf({ keys, different }: Compared, asked: Pick<CompareOptions, 'filter' | 'sample'>): string {
  const part =
    asked.sample === undefined ? (isFiltered(asked.filter) ? ' among the chosen keys' : '') : ' in this sample';
  return `${keys.toLocaleString('en')} keys compared, ${different.toLocaleString('en')} differ${part}`;
}

function isFiltered({ databases, match }: RowFilter): boolean {
  return databases !== undefined || match !== undefined;
}

/** Returns the number of the source's libraries that the target lacks. */
async function compareLibraries({ source, target, tell }: CompareOptions): Promise<number> {
  const present = await target.libraries();
  const missing = (await source.libraries()).filter((code) => !present.some((other) => equalBytes(code, other)));
  for (const code of missing) {
    const name = /name=(\S+)/.exec(textOf(code))?.[1] ?? '';
    tell(`the function library ${oneLine(name)} is missing in the target, or has different code`);
  }
  return missing.length;
}

/** Returns the number of the source's indexes that the target lacks. A definition may differ on purpose. */
async function compareIndexes({ source, target, tell }: CompareOptions): Promise<number> {
  try {
    const wanted = await source.indexNames();
    const present = wanted.length === 0 ? [] : await target.indexNames();
    const missing = wanted.filter((name) => !present.includes(name));
    for (const name of missing) tell(`${indexName(name)} is missing in the target`);
    return missing.length;
  } catch (error) {
    if (!(error instanceof RemoteError)) throw error;
    tell(`the search indexes were not compared: ${oneLine(error.message)}`);
    return 0;
  }
}

class DatabaseCompare {
  private readonly options: CompareOptions;
  private readonly database: number;
  private readonly total: Compared;

  constructor(options: CompareOptions, database: number, total: Compared) {
    this.options = options;
    this.database = database;
    this.total = total;
  }

  async run(): Promise<void> {
    const { source, target, sample, filter, tell, advance } = this.options;
    const sizes = [await source.size(), await target.size()] as const;
    tell(`database ${this.database}: ${sizes[0].toLocaleString('en')} and ${sizes[1].toLocaleString('en')} keys`);
    let left = sample ?? Number.POSITIVE_INFINITY;
    for await (const keys of source.keys(filter, Math.ceil(left / source.shards.length))) {
      const wanted = keys.slice(0, left);
      await this.compare(wanted);
      this.total.keys += wanted.length;
      advance?.(this.total.keys);
      left -= wanted.length;
      if (left === 0) break;
    }
    if (sample === undefined) await this.findAdded();
  }

  private async compare(keys: readonly Uint8Array[]): Promise<void> {
    let left = keys;
    let reasons: string[] = [];
    for (let look = 0; look < LOOKS && left.length > 0; look++) {
      if (look > 0) await sleep(this.options.env.timers, LOOK_MS);
      const { source, target, env } = this.options;
      const nowMs = (): number => env.clock.wallMs();
      const [ours, theirs] = await Promise.all([source.read(left, nowMs), target.read(left, nowMs)]);
      reasons = ours.map((each, i) => differenceOf(each, theirs[i] as RemoteKey, nowMs(), target.isReplica));
      if (this.options.expectsLeftOut === true)
        reasons = reasons.map((why, i) => this.unlessLeftOut(ours[i] as RemoteKey, why));
      left = left.filter((_, i) => reasons[i] !== '');
      reasons = reasons.filter((reason) => reason !== '');
    }
    this.note(left, reasons);
  }

  /** Notes a difference that another look would not remove, and returns any other. */
  private unlessLeftOut(key: RemoteKey, reason: string): string {
    if (reason === '' || (this.options.target.hasDatabase && fitsEveryFollower(key))) return reason;
    this.total.leftOut++;
    this.note([key.key], [reason]);
    return '';
  }

  /** Keys that only the target has. */
  private async findAdded(): Promise<void> {
    const { source, target, filter } = this.options;
    for await (const keys of target.keys(filter)) {
      const known = await source.exist(keys);
      const added = keys.filter((_, i) => known[i] === false);
      const isDictionary = this.database === 0 ? await Promise.all(added.map((key) => source.hasDictionary(key))) : [];
      const suspects = added.filter((_, i) => isDictionary[i] !== true);
      if (suspects.length > 0) await this.compare(suspects);
    }
  }

  private note(keys: readonly Uint8Array[], reasons: readonly string[]): void {
    this.total.different += keys.length;
    for (const [i, key] of keys.entries()) {
      this.options.tell(`${rowName({ key, database: this.database })} ${reasons[i] ?? 'differs'}`);
    }
  }
}
