/**
 * Writes rows by commands: SET for strings, RESTORE for everything else. Of a large collection, which comes in parts,
 * RESTORE makes the first one, and the commands of its type add the others.
 */

import { copyOf, EMPTY, latin1 } from '../util/bytes.ts';
import { type Clock, type Env, sleep, type Timers } from '../env/env.ts';
import type { RdbRow } from '../rdb/row.ts';
import { type Format, REDIS_NACKED, REDIS_TEMPLATES } from '../rdb/format.ts';
import type { SavedDictionary, SavedIndex } from '../rdb/redisearch.ts';
import { dumpValue, payloadOf } from '../rdb/payload.ts';
import type { StreamId, StreamImage } from '../rdb/stream.ts';
import type { RdbValue } from '../rdb/value.ts';
import type { VectorSetValue } from '../commands/vector-sets/rdb-form.ts';
import { type CommandStream, type Outcome, outcomeOf, wordsOf, type Word } from './command-stream.ts';
import { bytesOfWords, createCommand, dictionaryCommand, indexName, laterCommands } from './index-words.ts';
import { isTaken, RowCounts, rowName, type RowOptions, type RowSink } from './row-sink.ts';

/** Elements in one command. */
const MAX_ELEMENTS = 500;

/** Vectors in one command, and their values. Each vector is a search for its partition. */
const MAX_VECTORS = 32;
const MAX_VECTOR_VALUES = 4096;

const BUSY_KEY = 'BUSYKEY';
const INDEX_EXISTS = 'Index already exists';

/** A cluster under load, or one that has just lost a node, says this: the row is sent again. */
const PASSING = /^(?:UNCERTAIN|NOQUORUM|CLUSTERDOWN|TRYAGAIN|LOADING|BUSY |MISCONF|ERR too many requests)/;
const MAX_TRIES = 60;
const PAUSE_MS = 500;
/** With more of them nothing new is sent. */
const MAX_UNSURE = 500;

interface Unsure {
  readonly row: Pick<RdbRow, 'key' | 'database'>;
  readonly words: readonly Uint8Array[];
}

export class RowCommands implements RowSink {
  readonly counts = new RowCounts();
  private readonly stream: CommandStream;
  private readonly options: RowOptions;
  private readonly clock: Clock;
  private readonly timers: Pick<Timers, 'after'>;
  /** The format of the file that the rows come from. */
  private readonly format: () => Format;
  /** The rest of the collection that comes in parts is not wanted: its key exists, or was refused. */
  private isSkipping = false;
  /** The target is known to have the databases up to this one. */
  private checkedDatabase = 0;
  /** Rows that were not written for sure. */
  private unsure: Unsure[] = [];

  constructor(parts: {
    readonly stream: CommandStream;
    readonly env: Pick<Env, 'clock' | 'timers'>;
    readonly options: RowOptions;
    readonly format: () => Format;
  }) {
    this.stream = parts.stream;
    this.clock = parts.env.clock;
    this.timers = parts.env.timers;
    this.options = parts.options;
    this.format = parts.format;
  }

  row(row: RdbRow): Promise<void> | undefined {
    // The first part decides for all. A deadline that passes in between must not leave a part without one.
    if (!row.isFirst) return this.part(row);
    this.isSkipping = !isTaken(row, this.clock.wallMs(), this.counts, this.options);
    if (this.isSkipping) return undefined;
    if (row.database > this.checkedDatabase) return this.checkDatabase(row.database).then(() => this.row(row));
    if (!row.isLast) return this.part(row);
    const { value, database } = row;
    const words = wordsOf(value.kind === 'string' ? this.setWords(row, value.value) : this.restoreWords(row));
    if (this.unsure.length > MAX_UNSURE) return this.drain().then(() => this.row(row));
    // It may be needed again when the file's bytes are gone.
    const kept = words.map((word) => copyOf(word));
    const name = { key: kept[1] as Uint8Array, database };
    return this.stream.send(database, kept, (outcome) => {
      const { error = '' } = outcome;
      if (PASSING.test(error)) this.unsure.push({ row: name, words: retryOf(kept, error) });
      else this.note(name, outcome);
    });
  }

  /** Writes a string with these siblings, the newest first. A target that refuses them gets the newest alone. */
  async siblings(row: RdbRow, siblings: readonly Uint8Array[]): Promise<void> {
    const { key, database, expiresAtMs } = row;
    const run = async (words: readonly Word[]): Promise<string | undefined> =>
      (await outcomeOf(this.stream, database, wordsOf(words))).error;
    const [oldest = EMPTY, ...newer] = siblings.toReversed();
    await this.drain();
    const { written } = this.counts;
    // At a weaker level, a write might not see the one before it.
    await run(['KV.LEVEL', 'quorum']);
    await this.row({ ...row, value: { kind: 'string', value: oldest } });
    await this.drain();
    if (this.counts.written > written) {
      let error: string | undefined;
      for (const value of newer) error ??= await run(['KV.SET', key, '', value]);
      if (error !== undefined) await run(['SET', key, newer.at(-1) ?? oldest]);
      const refusal = expiresAtMs > 0 ? await run(['PEXPIREAT', key, expiresAtMs]) : undefined;
      if (error !== undefined)
        this.refused(`${rowName(row)} lacks some of its ${siblings.length} siblings, since KV.SET`, error);
      else if (refusal !== undefined) this.refused(`the expiry time of ${rowName(row)}`, refusal);
    }
    await run(['KV.LEVEL', 'DEFAULT']);
  }

  /** Rejects if the target lacks the database. Rows pipelined behind a refused SELECT would go into the previous one. */
  private async checkDatabase(database: number): Promise<void> {
    await outcomeOf(this.stream, database, wordsOf(['PING']));
    this.checkedDatabase = database;
  }

  async library(code: Uint8Array): Promise<void> {
    const { error } = await outcomeOf(this.stream, 0, wordsOf(['FUNCTION', 'LOAD', 'REPLACE', code]));
    if (error === undefined) this.counts.libraries++;
    else this.refused('a function library', error);
  }

  async index(index: SavedIndex): Promise<void> {
    const { counts, options } = this;
    const run = async (words: readonly string[]): Promise<string | undefined> =>
      (await outcomeOf(this.stream, 0, bytesOfWords(words))).error;
    const create = createCommand(index, (how) => {
      counts.leftOut++;
      options.tell(how);
    });
    let error = await run(create);
    // The arguments are checked first, so an index is never dropped for one that would be refused.
    if (error === INDEX_EXISTS && options.replaces)
      error = (await run(['FT.DROPINDEX', index.name])) ?? (await run(create));
    if (error !== undefined) {
      this.refused(indexName(index.name), error === INDEX_EXISTS ? `${error}; see --replace` : error);
      return;
    }
    counts.indexes++;
    for (const words of laterCommands(index)) {
      // Without --replace, an alias stays with the index that has it.
      const refusal = await run(
        words[0] === 'FT.ALIASUPDATE' && !options.replaces ? words.with(0, 'FT.ALIASADD') : words,
      );
      if (refusal !== undefined) this.refused(`${words[0]} for ${indexName(index.name)}`, refusal);
    }
  }

  async dictionary(dictionary: SavedDictionary): Promise<void> {
    await this.drain();
    const { error } = await outcomeOf(this.stream, 0, bytesOfWords(dictionaryCommand(dictionary)));
    if (error === undefined) this.counts.written++;
    else this.refused(`the dictionary ${JSON.stringify(dictionary.name)}, which is a key in Kvorum,`, error);
  }

  release(): undefined {
    return undefined;
  }

  async drain(): Promise<void> {
    await this.stream.drain();
    for (let attempt = 1; this.unsure.length > 0; attempt++) {
      await sleep(this.timers, PAUSE_MS);
      for (const { row, words } of this.unsure.splice(0)) {
        const busy = this.stream.send(row.database, words, (outcome) => {
          const { error = '' } = outcome;
          if (PASSING.test(error) && attempt < MAX_TRIES) this.unsure.push({ row, words: retryOf(words, error) });
          else this.note(row, outcome);
        });
        if (busy !== undefined) await busy;
      }
      await this.stream.drain();
    }
  }

  private setWords({ key, expiresAtMs }: RdbRow, value: Uint8Array): Word[] {
    const words: Word[] = ['SET', key, value];
    if (expiresAtMs > 0) words.push('PXAT', expiresAtMs);
    if (!this.options.replaces) words.push('NX');
    return words;
  }

  private restoreWords({ key, expiresAtMs, form, body, value }: RdbRow): Word[] {
    // A value without a template is the same in the previous version, which more servers read.
    const { version } = this.format().version === REDIS_TEMPLATES.version ? REDIS_NACKED : this.format();
    const payload = body.length > 0 ? payloadOf(form, body, version) : dumpValue(value);
    const words: Word[] = ['RESTORE', key, expiresAtMs, payload, 'ABSTTL'];
    if (this.options.replaces) words.push('REPLACE');
    return words;
  }

  private note(row: Pick<RdbRow, 'key' | 'database'>, { error, isNull }: Outcome): void {
    if (error === undefined && !isNull) this.counts.written++;
    else if (isNull || error?.startsWith(BUSY_KEY) === true) this.counts.kept++;
    else this.refused(rowName(row), error ?? '');
  }

  private refused(what: string, error: string): void {
    this.counts.leftOut++;
    this.options.tell(`${what} was refused: ${error}`);
  }

  private async part(row: RdbRow): Promise<void> {
    const { value, database, isFirst, isLast, expiresAtMs, key } = row;
    if (isFirst) {
      // The deadline comes last: it must not pass before.
      const first = value.kind === 'stream' ? { ...value, stream: firstEntries(value.stream) } : value;
      const words = this.restoreWords({ ...row, value: first, expiresAtMs: 0 });
      const outcome = await outcomeOf(this.stream, database, wordsOf(words));
      this.note(row, outcome);
      this.isSkipping = outcome.error !== undefined;
      if (!isLast) return;
    }
    if (this.isSkipping) return;
    let error: string | undefined;
    const note = (outcome: Outcome): void => {
      error ??= outcome.error;
    };
    const send = async (words: readonly Word[]): Promise<void> => {
      await this.stream.send(database, wordsOf(words), note);
    };
    if (!isFirst) for (const words of additions(key, value, isLast)) await send(words);
    if (isLast && expiresAtMs > 0) await send(['PEXPIREAT', key, expiresAtMs]);
    await this.stream.drain();
    if (error === undefined) return;
    this.isSkipping = true;
    this.counts.written--;
    this.refused(`${rowName(row)} was imported only in part, since a command`, error);
  }
}

/** After UNCERTAIN the key may exist because of that try. After other errors an existing key is the target's own. */
function retryOf(words: readonly Uint8Array[], error: string): readonly Uint8Array[] {
  if (!error.startsWith('UNCERTAIN')) return words;
  const isRestore = latin1(words[0] as Uint8Array) === 'RESTORE';
  const plain = words.filter((word, i) => i < 3 || latin1(word) !== (isRestore ? 'REPLACE' : 'NX'));
  return isRestore ? [...plain, Buffer.from('REPLACE')] : plain;
}

/** A stream as it was when it had these entries only. */
function firstEntries(stream: StreamImage): StreamImage {
  const { entries } = stream;
  return {
    ...stream,
    lastId: entries.at(-1)?.id ?? stream.lastId,
    maxDeletedId: new Uint8Array(16),
    added: entries.length,
    groups: [],
    idempotency: undefined,
  };
}

/** The commands that add a part to a collection. */
function* additions(key: Uint8Array, value: RdbValue, isLast: boolean): Generator<Word[]> {
  switch (value.kind) {
    case 'list':
      for (const values of sliced(value.values, MAX_ELEMENTS)) yield ['RPUSH', key, ...values];
      return;
    case 'set':
      for (const members of sliced(value.members, MAX_ELEMENTS)) yield ['SADD', key, ...members];
      return;
    case 'sorted-set':
      for (const members of sliced(value.members, MAX_ELEMENTS)) {
        yield ['ZADD', key, ...members.flatMap(({ member, score }) => [scoreText(score), member])];
      }
      return;
    case 'hash':
      for (const words of sliced(value.words, 2 * MAX_ELEMENTS)) yield ['HSET', key, ...words];
      for (const [i, deadline] of value.deadlines.entries()) {
        if (deadline > 0) yield ['HPEXPIREAT', key, deadline, 'FIELDS', 1, value.words[2 * i] as Uint8Array];
      }
      return;
    case 'stream':
      for (const { id, words } of value.stream.entries) yield ['XADD', key, idText(id), ...words];
      if (isLast) yield* streamEnd(key, value.stream);
      return;
    case 'vector-set':
      yield* vectorAdditions(key, value);
      return;
    default:
      return;
  }
}

/** The vectors are reduced already, and the first part has brought the projection. */
function* vectorAdditions(key: Uint8Array, value: VectorSetValue): Generator<Word[]> {
  const shape = { ...value.header.shape, inputDimensions: 0 };
  const header = { ...value.header, shape, projection: EMPTY };
  const count = Math.min(MAX_VECTORS, Math.ceil(MAX_VECTOR_VALUES / shape.dimensions));
  for (const elements of sliced(value.elements, count))
    yield ['KV.VRESTORE', key, dumpValue({ ...value, header, elements })];
}

function* streamEnd(key: Uint8Array, stream: StreamImage): Generator<Word[]> {
  const { lastId, added, maxDeletedId } = stream;
  yield ['XSETID', key, idText(lastId), 'ENTRIESADDED', added, 'MAXDELETEDID', idText(maxDeletedId)];
  for (const part of stateInParts(stream)) yield ['KV.XRESTORE', key, dumpValue({ kind: 'stream', stream: part })];
}

/** The groups and producers of a stream, in values of bounded size. */
function* stateInParts({ lastId, maxDeletedId, added, groups, idempotency }: StreamImage): Generator<StreamImage> {
  const empty: StreamImage = { entries: [], lastId, maxDeletedId, added, groups: [] };
  for (const group of groups) {
    const bare = { ...group, consumers: [], nacked: [] };
    yield { ...empty, groups: [bare] };
    for (const consumer of group.consumers) {
      for (const pending of consumer.pending.length === 0 ? [[]] : sliced(consumer.pending, MAX_ELEMENTS)) {
        yield { ...empty, groups: [{ ...bare, consumers: [{ ...consumer, pending }] }] };
      }
    }
    for (const nacked of sliced(group.nacked, MAX_ELEMENTS)) yield { ...empty, groups: [{ ...bare, nacked }] };
  }
  if (idempotency === undefined) return;
  yield { ...empty, idempotency: { ...idempotency, producers: [] } };
  for (const producer of idempotency.producers) {
    for (const messages of sliced(producer.messages, MAX_ELEMENTS)) {
      yield { ...empty, idempotency: { ...idempotency, producers: [{ ...producer, messages }] } };
    }
  }
}

function* sliced<T>(items: readonly T[], length: number): Generator<readonly T[]> {
  for (let at = 0; at < items.length; at += length) yield items.slice(at, at + length);
}

function scoreText(score: number): string {
  return Number.isFinite(score) ? String(score) : score > 0 ? 'inf' : '-inf';
}

function idText(id: StreamId): string {
  const view = new DataView(id.buffer, id.byteOffset, id.length);
  return `${view.getBigUint64(0)}-${view.getBigUint64(8)}`;
}
