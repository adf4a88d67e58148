/**
 * Runs the work that an index or a query has with one key: on the event loop if it is small, and otherwise in the worker
 * thread (keyspace/rows/offload.ts). Parsing a large document, splitting it into words and matching it all happen in such a task.
 */

import { parseJson } from '../../json/parse.ts';
import { JsonError } from '../../json/value.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { type IndexDefinition, skipsOldKeys } from '../query/definition.ts';
import { type Document, IndexingFailure } from '../query/document.ts';
import { type DocumentSource, fieldsRead, readDocument } from '../query/read-document.ts';
import { SearchError } from '../query/search-error.ts';
import { must } from '../../util/assert.ts';
import { OutOfMemory, OverBudget } from '../../util/budget.ts';
import { type Computation, type Job, offload } from '../../keyspace/rows/offload.ts';

/** Undefined if the row is not a document of the index. */
export type Read = Document | IndexingFailure | undefined;

/** The stored value of a key. Its methods may throw `Miss`. */
export interface StoredValue {
  /** The timestamp of the key's last write. It is undefined if that write is not stored yet. */
  readonly stamp?: number | undefined;
  key(): ByteText;
  /** The text of a JSON document. */
  text(): Uint8Array;
  /** A field of a hash. */
  field(name: ByteText): Uint8Array | undefined;
}

/** What a task does with a value. Its result must be plain data that owns its memory. */
export interface DocumentTask<T> {
  readonly definition: IndexDefinition;
  /** The name of its `TaskMaker`. */
  readonly name: string;
  /** The data from which its maker makes the same task in the thread. It must survive `JSON.stringify`. */
  readonly settings: unknown;
  /** The hash fields that it reads. By default these are the ones on which a document depends. */
  readonly fields?: readonly ByteText[];
  readonly run: (value: StoredValue) => T;
}

export type TaskMaker = (definition: IndexDefinition, settings: never) => DocumentTask<unknown>;

interface JobSettings {
  readonly definition: IndexDefinition;
  readonly settings: unknown;
  readonly key: ByteText;
  readonly stamp: number | undefined;
  /** The names of the inputs. It is absent if the only input is a JSON document. */
  readonly fields?: readonly ByteText[];
}

type JobValue = { readonly result: unknown } | { readonly error: string; readonly isOfJson: boolean };

class DocumentComputation<T> implements Computation<T> {
  private readonly task: DocumentTask<T>;
  private readonly value: StoredValue;

  constructor(task: DocumentTask<T>, value: StoredValue) {
    this.task = task;
    this.value = value;
  }

  key(): string {
    return this.value.key();
  }

  here(): T {
    return this.task.run(this.value);
  }

  job(): Job {
    const { task, value } = this;
    const { definition, settings } = task;
    const fields = task.fields ?? (definition.on === 'hash' ? fieldsRead(definition) : undefined);
    // Equal jobs share their result, so the timestamp is left out unless it matters.
    const stamp = skipsOldKeys(definition) ? value.stamp : undefined;
    const described: JobSettings = { definition, settings, key: value.key(), stamp, ...(fields && { fields }) };
    const inputs = fields?.map((name) => value.field(name)) ?? [value.text()];
    return { task: task.name, settings: JSON.stringify(described), inputs };
  }

  revive(given: unknown): T {
    const value = given as JobValue;
    if ('result' in value) return value.result as T;
    throw value.isOfJson ? new JsonError(value.error) : new SearchError(value.error);
  }
}

/** Throws `Miss`, `OverBudget`, `OutOfMemory`, and what the task throws. */
export function runTask<T>(task: DocumentTask<T>, value: StoredValue): T {
  return offload.compute(new DocumentComputation(task, value));
}

/** The thread's side of `runTask`. */
export function runDocumentJob(makers: Readonly<Record<string, TaskMaker>>, { task, settings, inputs }: Job): JobValue {
  const { definition, key, stamp, fields = [], settings: own } = JSON.parse(settings) as JobSettings;
  const make = must(makers[task], 'the thread must know every task');
  const byName = new Map(fields.map((name, i) => [name, inputs[i]]));
  const value = {
    stamp,
    key: () => key,
    text: () => inputs[0] as Uint8Array,
    field: (name: ByteText) => byName.get(name),
  };
  try {
    return { result: make(definition, own as never).run(value) };
  } catch (error) {
    if (!(error instanceof JsonError || error instanceof SearchError)) throw error;
    return { error: error.message, isOfJson: error instanceof JsonError };
  }
}

/** Throws `JsonError` if a JSON document cannot be parsed. */
export function sourceOf({ on }: IndexDefinition, value: StoredValue): DocumentSource & { key(): ByteText } {
  const key = (): ByteText => value.key();
  return on === 'hash' ? { on, field: (name) => value.field(name), key } : { on, root: parseJson(value.text()), key };
}

export function readValue(definition: IndexDefinition, value: StoredValue): Read {
  try {
    return readDocument(definition, sourceOf(definition, value), value.stamp);
  } catch (error) {
    // A replica must accept the write even if it cannot parse what another release has stored.
    if (error instanceof JsonError) return new IndexingFailure(0, error.message);
    return failureOf(error);
  }
}

/**
 * A value that exceeds the budget where it has all of it does not fit the index. Otherwise one such key would fail
 * every query. Anything else is thrown again.
 */
export function failureOf(thrown: unknown): IndexingFailure {
  if (!isExceeded(thrown) || offload.hasThread) throw thrown;
  return new IndexingFailure(0, `The value is too large to be indexed: ${thrown.message}`);
}

/** Like `readValue`, but returns undefined for a value that does not fit the index. */
export function documentIn(definition: IndexDefinition, value: StoredValue): Document | undefined {
  const read = readValue(definition, value);
  return read instanceof IndexingFailure ? undefined : read;
}

export function isExceeded(thrown: unknown): thrown is OutOfMemory | OverBudget {
  return thrown instanceof OutOfMemory || thrown instanceof OverBudget;
}
