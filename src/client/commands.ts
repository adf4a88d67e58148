/** The KV.* commands as typed methods. */

import { type ChangeOptions, type ChangePage, changePages } from './changes.ts';
import { bytesOf, fieldsOf, itemsOf, pairsOf, textOf } from './replies.ts';
import type { Argument, Sender } from './sender.ts';

export type LevelName = 'one' | 'available' | 'session' | 'quorum' | 'local-quorum' | 'each-quorum' | 'all';

/** A consistency level, or the numbers of replicas for reads and writes. An omitted number means a majority. */
export type Level =
  | LevelName
  | { readonly r: number; readonly w?: number }
  | { readonly r?: number; readonly w: number };

export interface SetOptions {
  /** The time to live in milliseconds. Without it the key loses its expiry time, as with SET. */
  readonly ttlMs?: number;
}

/** Selects keys by their bytes. Without a prefix or bounds, it selects all keys of the database. */
export interface RangeOptions {
  /** Selects the keys that start with this. It cannot be combined with `from` or `before`. */
  readonly prefix?: Argument;
  /** The lower bound, which is inclusive. */
  readonly from?: Argument;
  /** The upper bound, which is exclusive. */
  readonly before?: Argument;
  /** Returns the greatest keys first. */
  readonly reverse?: boolean;
  /** The number of keys to fetch with each request. The default is 500. */
  readonly pageSize?: number;
}

/** The concurrent values of a key, newest first, and the causal context that covers them. */
export interface Siblings<Value> {
  readonly context: string;
  readonly values: Value[];
}

const DEFAULT_PAGE_SIZE = 500;

/** `Value` is the type of the keys and values in replies. */
export class KvCommands<Value extends Argument = string> {
  readonly #sender: Sender;
  readonly #decode: (reply: unknown) => Value;
  readonly #level: Level | undefined;

  constructor(sender: Sender, decode: (reply: unknown) => Value, level?: Level) {
    this.#sender = sender;
    this.#decode = decode;
    this.#level = level;
  }

  /** Returns the same commands at another consistency level (KV.WITH). The connection's level does not change. */
  at(level: Level): KvCommands<Value> {
    return new KvCommands(this.#sender, this.#decode, level);
  }

  /** Returns the same commands with keys and values as buffers. */
  binary(): KvCommands<Buffer> {
    return new KvCommands(this.#sender, bytesOf, this.#level);
  }

  /** Runs any command at the level chosen with `at`, and returns its reply with the strings decoded. */
  async call(command: string, ...args: (Argument | number)[]): Promise<unknown> {
    const words = args.map((word) => (typeof word === 'number' ? String(word) : word));
    return this.#decodeAll(await this.#sendAtLevel(command, words));
  }

  /** Sets the level of the connection (KV.LEVEL). The libraries do not set it again when they reconnect. */
  async setLevel(level: Level | 'default'): Promise<void> {
    await this.#sender('KV.LEVEL', levelArguments(level));
  }

  /** Returns a token that stands for what this connection has read and written at level `session` (KV.TOKEN). */
  async token(): Promise<string> {
    return textOf(await this.#sender('KV.TOKEN', []));
  }

  /** Makes this connection's reads at level `session` see everything that the token stands for. */
  async resume(token: string): Promise<void> {
    await this.#sender('KV.TOKEN', [token]);
  }

  async get(key: Argument): Promise<Value | null> {
    return this.#decodeOrNull(await this.#sendAtLevel('GET', [key]));
  }

  async set(key: Argument, value: Argument, options: SetOptions = {}): Promise<void> {
    await this.#sendAtLevel('SET', [key, value, ...expiryArguments(options)]);
  }

  /** Sets the key only if it has the expected value, or is absent if that is null. Returns whether it was set. */
  async compareAndSet(
    key: Argument,
    expected: Argument | null,
    value: Argument,
    options: SetOptions = {},
  ): Promise<boolean> {
    const condition = expected === null ? ['NX'] : ['IFEQ', expected];
    return (await this.#sendAtLevel('SET', [key, value, ...condition, ...expiryArguments(options)])) !== null;
  }

  /** Deletes the key only if it has the expected value. Returns whether it was deleted. */
  async compareAndDelete(key: Argument, expected: Argument): Promise<boolean> {
    return Number(await this.#sendAtLevel('DELEX', [key, 'IFEQ', expected])) === 1;
  }

  /** Iterates over keys in byte order (KV.RANGE). Each page is a read of its own, so the result is no snapshot. */
  async *keys(options: RangeOptions = {}): AsyncGenerator<Value, void> {
    for await (const [key] of this.#range(options, false)) yield this.#decode(key);
  }

  /** Iterates over keys in byte order, with their values. The value is null if the key does not hold a string. */
  async *entries(options: RangeOptions = {}): AsyncGenerator<[key: Value, value: Value | null], void> {
    for await (const [key, value] of this.#range(options, true)) yield [this.#decode(key), this.#decodeOrNull(value)];
  }

  /** Iterates over the pages of the change feed (KV.CHANGES). It blocks the connection while it waits. */
  changes(options: ChangeOptions = {}): AsyncGenerator<ChangePage<Value>, void> {
    return changePages(this.#sender, this.#decode, options);
  }

  /** Returns all concurrent values of a key (KV.GET). */
  async siblings(key: Argument): Promise<Siblings<Value>> {
    const fields = fieldsOf(await this.#sendAtLevel('KV.GET', [key]));
    return { context: textOf(fields.get('context')), values: itemsOf(fields.get('values')).map(this.#decode) };
  }

  /** Replaces the siblings that `context` covers (KV.SET). Returns a context that also covers the new value. */
  async put(key: Argument, value: Argument, context = ''): Promise<string> {
    return textOf(await this.#sendAtLevel('KV.SET', [key, context, value]));
  }

  /** Removes the siblings that `context` covers (KV.DEL). Returns the number of siblings that remain. */
  async remove(key: Argument, context: string): Promise<number> {
    return Number(await this.#sendAtLevel('KV.DEL', [key, context]));
  }

  /**
   * Reads the siblings of a key, and replaces them with what `resolve` returns, or removes them if that is null.
   * Returns the result of `resolve`. A concurrent write is not overwritten, but remains as a sibling for the next
   * update, so `resolve` runs only once.
   */
  async update<Result extends Argument | null>(
    key: Argument,
    resolve: (values: Value[]) => Result | Promise<Result>,
  ): Promise<Result> {
    const { context, values } = await this.siblings(key);
    const result = await resolve(values);
    // The libraries would turn the result of a function that forgot to return into an empty string.
    if (result === undefined) throw new TypeError('resolve must return a string, a buffer or null');
    await (result === null ? this.remove(key, context) : this.put(key, result, context));
    return result;
  }

  async *#range(options: RangeOptions, withValues: boolean): AsyncGenerator<[unknown, unknown], void> {
    const { reverse = false, pageSize = DEFAULT_PAGE_SIZE } = options;
    if (!Number.isInteger(pageSize) || pageSize < 1) throw new RangeError('pageSize must be a positive integer');
    const flags = ['LIMIT', String(pageSize), ...(reverse ? ['REV'] : []), ...(withValues ? ['WITHVALUES'] : [])];
    let [min, max] = boundsOf(options);
    for (;;) {
      const reply = await this.#sendAtLevel('KV.RANGE', [min, max, ...flags]);
      const page = withValues ? pairsOf(reply) : itemsOf(reply).map((key): [unknown, unknown] => [key, null]);
      const last = page[pageSize - 1];
      // The bound is copied first, because the caller may modify the buffer of the key.
      if (last !== undefined && reverse) max = bound('(', bytesOf(last[0]));
      else if (last !== undefined) min = bound('(', bytesOf(last[0]));
      yield* page;
      if (last === undefined) return;
    }
  }

  #sendAtLevel(command: string, args: Argument[]): Promise<unknown> {
    if (this.#level === undefined) return this.#sender(command, args);
    return this.#sender('KV.WITH', [...levelArguments(this.#level), command, ...args]);
  }

  #decodeOrNull(reply: unknown): Value | null {
    return reply === null ? null : this.#decode(reply);
  }

  #decodeAll(reply: unknown): unknown {
    if (Buffer.isBuffer(reply)) return this.#decode(reply);
    if (Array.isArray(reply)) return reply.map((item) => this.#decodeAll(item));
    if (typeof reply !== 'object' || reply === null || reply instanceof Error) return reply;
    return Object.fromEntries(Object.entries(reply).map(([name, value]) => [name, this.#decodeAll(value)]));
  }
}

function levelArguments(level: Level | 'default'): string[] {
  if (typeof level === 'string') return [level];
  const { r, w } = level;
  return [...(r === undefined ? [] : ['R', String(r)]), ...(w === undefined ? [] : ['W', String(w)])];
}

function expiryArguments({ ttlMs }: SetOptions): string[] {
  return ttlMs === undefined ? [] : ['PX', String(ttlMs)];
}

/** Returns the two bounds in the syntax of KV.RANGE. */
function boundsOf({ prefix, from, before }: RangeOptions): [Argument, Argument] {
  if (prefix === undefined) {
    return [from === undefined ? '-' : bound('[', from), before === undefined ? '+' : bound('(', before)];
  }
  if (from !== undefined || before !== undefined) throw new TypeError('prefix cannot be combined with from or before');
  // The smallest key above all that have the prefix is the prefix with its last byte below 0xff incremented.
  const above = Buffer.from(prefix);
  const last = above.findLastIndex((byte) => byte < 0xff);
  if (last < 0) return [bound('[', prefix), '+'];
  above.writeUInt8(above.readUInt8(last) + 1, last);
  return [bound('[', prefix), bound('(', above.subarray(0, last + 1))];
}

function bound(kind: '[' | '(', key: Argument): Buffer {
  return Buffer.concat([Buffer.from(kind), bytesOf(key)]);
}
