/**
 * Runs the handler of a JSON command as a pure function from documents to changes and a reply. So it can be abandoned
 * when it exceeds the budget of a tick, and be run in the worker thread instead (keyspace/rows/offload.ts).
 */

import { MAX_OUTPUT_LENGTH, OUTPUT_TOO_LONG } from '../../json/limits.ts';
import { parseJson } from '../../json/parse.ts';
import { encodeDocument } from '../../json/serialize.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { type Computation, type Job, offload } from '../../keyspace/rows/offload.ts';
import { KEEP_DEADLINE } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { must } from '../../util/assert.ts';
import { EMPTY, utf8 } from '../../util/bytes.ts';
import { Args } from '../args.ts';
import type { Command, Context, KeyRange } from '../command.ts';
import { CommandError } from '../errors.ts';
import { requireFeature } from '../features.ts';
import { rowAt } from '../key-row.ts';
import { DoubleReply, RawReply, type Reply, SimpleString } from '../reply.ts';
import { withJsonErrors } from './json-errors.ts';

export const JSON_TASK = 'json';

/** The key in one argument, as it was before the command. */
export interface StoredKey {
  readonly argument: number;
  readonly live: boolean;
  readonly isJson: boolean;
  /** Requires: isJson. Throws `Miss`. */
  text(): Uint8Array;
}

/** The new text of the key in an argument, or undefined if the key is deleted. */
type Change = readonly [argument: number, text: Uint8Array | undefined];

/** What a handler sees of the keyspace. */
export interface Documents {
  /** Throws `Miss`. */
  keyAt(argument: number): StoredKey;
  readonly changes: Change[];
}

/** May throw `JsonError` and `CommandError`. */
export type JsonHandler = (documents: Documents, args: Args, protocol: 2 | 3) => Reply;

export interface JsonRunnable {
  readonly name: string;
  readonly keys: KeyRange;
  readonly writes: boolean;
  readonly handler: JsonHandler;
  /** Whether the handler will not look at the old document. */
  readonly overwrites?: ((args: Args) => boolean) | undefined;
}

export interface JsonCommand extends Command {
  readonly runnable: JsonRunnable;
}

interface Ran {
  readonly reply: Reply;
  readonly changes: readonly Change[];
}

interface Settings {
  readonly name: string;
  readonly protocol: 2 | 3;
  /** Whether the reply goes straight to the client, so that the thread can encode it. */
  readonly isDirect: boolean;
  /** The inputs are the arguments, and then the text of each of these keys. */
  readonly keys: readonly (readonly [argument: number, live: boolean, isJson: boolean])[];
}

/** A reply in a form that survives the way from the thread. */
type PlainReply = Exclude<Reply, object> | Uint8Array | PlainReply[] | { simple: string } | { double: number };

type JobValue =
  | { readonly error: string }
  | { readonly changes: readonly Change[]; readonly encoded: Uint8Array }
  | { readonly changes: readonly Change[]; readonly reply: PlainReply };

/** A longer string comes back from the thread as bytes, which need no room in the heap. */
const MAX_PLAIN_STRING = 1024;

class JsonComputation implements Computation<Ran>, Documents {
  readonly changes: Change[] = [];
  readonly writes: boolean;
  readonly isOfScript: boolean;
  private readonly runnable: JsonRunnable;
  private readonly view: View;
  private readonly args: Args;
  private readonly protocol: 2 | 3;

  constructor(runnable: JsonRunnable, view: View, args: Args, { protocol, isOfScript }: Context) {
    this.runnable = runnable;
    this.view = view;
    this.args = args;
    this.protocol = protocol;
    this.writes = runnable.writes;
    this.isOfScript = isOfScript;
  }

  keyAt(argument: number): StoredKey {
    const row = rowAt(this.view, this.args, argument);
    const { live } = row;
    return { argument, live, isJson: live && row.type === rowType.JSON, text: () => this.view.string(row) };
  }

  key(): string {
    return this.args.text(Math.min(this.runnable.keys.first, this.args.count - 1));
  }

  here(): Ran {
    this.changes.length = 0;
    return {
      reply: withJsonErrors(() => this.runnable.handler(this, this.args, this.protocol)),
      changes: this.changes,
    };
  }

  job(): Job {
    const { args, view, protocol } = this;
    const { name, keys: range, overwrites } = this.runnable;
    const last = Math.min(range.last < 0 ? args.count + range.last : range.last, args.count - 1);
    const stored: StoredKey[] = [];
    for (let i = range.first; i <= last; i += range.step) stored.push(this.keyAt(i));
    const needsTexts = overwrites?.(args) !== true;
    const settings: Settings = {
      name,
      protocol,
      isDirect: view.mayStream && !view.isGiven,
      keys: stored.map(({ argument, live, isJson }) => [argument, live, isJson]),
    };
    const texts = stored.map((key) => (key.isJson && needsTexts ? key.text() : undefined));
    return {
      task: JSON_TASK,
      settings: JSON.stringify(settings),
      inputs: [...args.words(), ...texts],
      requestInputs: args.count,
    };
  }

  revive(value: unknown): Ran {
    return ranOf(value as JobValue);
  }
}

/** Runs the command and stages its changes. A live key keeps its deadline. Throws `Miss` and `CommandError`. */
export function runJson(runnable: JsonRunnable, view: View, args: Args, context: Context): Reply {
  const { reply, changes } = offload.compute(new JsonComputation(runnable, view, args, context));
  for (const [argument, text] of changes) {
    const row = rowAt(view, args, argument);
    if (text === undefined) view.remove(row);
    else {
      requireFeature(view, 'json');
      view.setJson(row, text, KEEP_DEADLINE);
    }
  }
  return reply;
}

/** Returns JSON text in the form in which it is stored, which is what JSON.SET would make of it. Throws as `runJson` does. */
export function storedFormOf(key: string, text: Uint8Array): Uint8Array {
  const settings: Settings = { name: 'json.set', protocol: 2, isDirect: false, keys: [[1, false, false]] };
  return offload.compute({
    key: () => key,
    here: () => withJsonErrors(() => encodeDocument(parseJson(text))),
    job: () => ({
      task: JSON_TASK,
      settings: JSON.stringify(settings),
      inputs: [EMPTY, EMPTY, utf8('$'), text, undefined],
      requestInputs: 4,
    }),
    revive: (value) => ranOf(value as JobValue).changes[0]?.[1] as Uint8Array,
  });
}

function ranOf(value: JobValue): Ran {
  if ('error' in value) throw new CommandError(value.error);
  const reply = 'encoded' in value ? new RawReply(value.encoded, true) : replyOf(value.reply);
  return { reply, changes: value.changes };
}

/** The thread's side of `runJson`. */
export function runJsonJob(
  commands: readonly JsonCommand[],
  { settings, inputs }: Job,
  encode: (reply: Reply, protocol: 2 | 3) => Uint8Array,
): JobValue {
  const { name, protocol, isDirect, keys } = JSON.parse(settings) as Settings;
  const command = commands.find((each) => each.name === name);
  const { handler } = must(command, 'the thread must know every JSON command').runnable;
  const count = inputs.length - keys.length;
  const args = Args.ofList(inputs.slice(0, count).map((word) => word ?? EMPTY));
  const stored = new Map<number, StoredKey>();
  for (const [i, [argument, live, isJson]] of keys.entries()) {
    stored.set(argument, { argument, live, isJson, text: () => inputs[count + i] as Uint8Array });
  }
  const changes: Change[] = [];
  const keyAt = (argument: number): StoredKey => must(stored.get(argument), 'a handler must read only its keys');
  try {
    const reply = withJsonErrors(() => handler({ keyAt, changes }, args, protocol));
    // Matches may repeat one long string, which takes memory only when it is encoded.
    if (lengthOf(reply) > MAX_OUTPUT_LENGTH) throw new CommandError(`ERR ${OUTPUT_TOO_LONG}`);
    const isLong = typeof reply === 'string' || reply instanceof Uint8Array || Array.isArray(reply);
    return isDirect && isLong ? { changes, encoded: encode(reply, protocol) } : { changes, reply: plainOf(reply) };
  } catch (thrown) {
    if (thrown instanceof CommandError) return { error: thrown.reply.message };
    throw thrown;
  }
}

function lengthOf(reply: Reply): number {
  if (typeof reply === 'string') return reply.length;
  return Array.isArray(reply) ? (reply as readonly Reply[]).reduce<number>((sum, item) => sum + lengthOf(item), 0) : 0;
}

function plainOf(reply: Reply): PlainReply {
  if (typeof reply === 'string') return reply.length > MAX_PLAIN_STRING ? Buffer.from(reply) : reply;
  if (Array.isArray(reply)) return (reply as readonly Reply[]).map(plainOf);
  if (reply instanceof SimpleString) return { simple: reply.text };
  return reply instanceof DoubleReply ? { double: reply.value } : (reply as PlainReply);
}

function replyOf(plain: PlainReply): Reply {
  if (typeof plain !== 'object' || plain === null || plain instanceof Uint8Array) return plain;
  if (Array.isArray(plain)) return plain.map(replyOf);
  return 'simple' in plain ? new SimpleString(plain.simple) : new DoubleReply(plain.double);
}
