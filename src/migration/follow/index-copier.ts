/**
 * Keeps this node's search indexes in step with those of the source. An index of the source replaces one of the same
 * name that has another definition. Other indexes stay, also through a full copy, so an operator can supply what the
 * source cannot tell or Kvorum cannot take as it is.
 *
 * An index that cannot be copied loses no key, so it does not stop the replication. It is reported in the log and in INFO,
 * and the comparison of `kvorum cutover` finds that it is missing.
 */

import { DamagedError } from '../../util/byte-cursor.ts';
import { messageOf } from '../../env/env.ts';
import type { SavedDictionary, SavedIndex } from '../../rdb/redisearch.ts';
import { definitionWords } from '../../search/service/saved-index.ts';
import { parseCreate } from '../../search/query/create-parser.ts';
import { outcomeOf } from '../command-stream.ts';
import { bytesOfWords, createCommand, dictionaryCommand, indexName, laterCommands, translate } from '../index-words.ts';
import { CannotApply, failureOf, type FollowDeps, sourceStream } from './follow-deps.ts';

/** A message is logged once, as long as there are no more than this many different ones. */
const MAX_REMEMBERED = 1_000;

/** The methods reject only with an error that may pass, after which a new copy is needed. */
export class IndexCopier {
  /** The number of failures since the last full copy began, and the last of them. */
  errors = 0;
  lastError: string | undefined = undefined;
  private readonly deps: FollowDeps;
  private readonly logged = new Set<string>();
  /** The dictionaries of the present copy, which each master of a Redis Cluster sends. */
  private readonly dictionaries = new Set<string>();
  /** The indexes that `keepThrough` has yet to create again. */
  private kept: readonly SavedIndex[] = [];

  constructor(deps: FollowDeps) {
    this.deps = deps;
  }

  /** Runs `flush`, which drops all indexes, and creates them again. */
  async keepThrough(flush: () => Promise<void>): Promise<void> {
    const present = await sourceStream(this.deps).indexes();
    this.kept = present.concat(this.kept.filter(({ name }) => !present.some((index) => index.name === name)));
    await flush();
    this.errors = 0;
    this.lastError = undefined;
    this.logged.clear();
    this.dictionaries.clear();
    for (const index of this.kept) await this.put(index);
    this.kept = [];
  }

  /** Applies a command for which `isIndexCommand` holds. */
  async apply(command: readonly Uint8Array[]): Promise<void> {
    let change: SavedIndex | string[];
    try {
      change = translate(command, this.differs);
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      this.fail(`cannot read the definition of an index: ${error.message}`);
      return;
    }
    await (Array.isArray(change) ? this.run(change) : this.put(change));
  }

  /** Each master of a Redis Cluster sends every index, so an index that is already the same is not built again. */
  async put(index: SavedIndex): Promise<void> {
    const { name } = index;
    const create = createCommand(index, this.differs);
    let wanted: string[];
    try {
      wanted = definitionWords(parseCreate(create.slice(1)));
    } catch (error) {
      this.fail(`cannot create ${indexName(name)}: ${messageOf(error)}`);
      return;
    }
    const before = (await sourceStream(this.deps).indexes()).find((each) => each.name === name);
    const isSame = JSON.stringify(before?.definition) === JSON.stringify(wanted);
    if (!isSame) {
      if (before !== undefined) await this.drop(name);
      if (!(await this.run(create))) return;
    }
    const done = new Set(before !== undefined && isSame ? laterCommands(before).map(sortedText) : []);
    const aliases = [...new Set([...(before?.aliases ?? []), ...index.aliases])];
    for (const words of laterCommands({ ...index, aliases })) if (!done.has(sortedText(words))) await this.run(words);
  }

  async putDictionary(dictionary: SavedDictionary): Promise<void> {
    if (this.dictionaries.has(dictionary.name)) return;
    this.dictionaries.add(dictionary.name);
    await this.run(dictionaryCommand(dictionary));
  }

  async drop(name: string): Promise<void> {
    await this.run(['FT._DROPINDEXIFX', name]);
  }

  /** Reports something about the source's indexes that this node lacks. */
  fail(reason: string): void {
    if (!this.isNews(reason)) return;
    this.errors++;
    this.lastError = reason;
    this.deps.server.env.log.error('failed to copy a search index of the source', { reason });
  }

  private readonly differs = (how: string): void => {
    if (this.isNews(how)) this.deps.server.env.log.warn(how);
  };

  private isNews(message: string): boolean {
    if (this.logged.has(message)) return false;
    if (this.logged.size === MAX_REMEMBERED) this.logged.clear();
    this.logged.add(message);
    return true;
  }

  /** Returns false if the command was refused. */
  private async run(words: readonly string[]): Promise<boolean> {
    const { error } = await outcomeOf(sourceStream(this.deps), 0, bytesOfWords(words));
    if (error === undefined) return true;
    const failure = failureOf(`cannot apply ${words[0]} ${JSON.stringify(words[1] ?? '')}`, error);
    if (!(failure instanceof CannotApply)) throw failure;
    this.fail(failure.message);
    return false;
  }
}

/** The order of the words in a group of synonyms does not matter. */
function sortedText(command: readonly string[]): string {
  return JSON.stringify([command.slice(0, 3), command.slice(3).sort()]);
}
