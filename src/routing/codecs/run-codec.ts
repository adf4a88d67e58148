/**
 * Carries the runs of commands (dispatch/effects/run.ts) from the node that has made them to their client's node.
 *
 * ```
 * run       for each kind of effect that it has: u8 tag | value; then its reply (reply-codec.ts)
 *   64 hits, 65 misses, 66 changes, 70 µs of work    count; for a count of 1, only the tag + 128
 *   67 written keys     count, each: count: 4 × its index among the answer's keys, + 1 if seen, + 2 with a deadline | u8 type | [u64]
 *   68 has read nothing
 *   69 messages         count, each: u8 kind of channel | block channel | block message
 *   71 a script's calls count, each: command (command-names.ts) | count: 2 × calls, + 1 with errors | count µs | [count failed | count rejected]
 * commands  an array of their runs, or one run whose reply is an error or a null array
 * ```
 *
 * Only the compact form (util/byte-cursor.ts) has effects. A request is in that form if its receiver has the capability
 * `effects`, and so is its answer. Otherwise the receiver publishes what it can by itself. Decoding throws `DamagedError`.
 */

import { replyBytes } from '../../commands/reply-size.ts';
import { ErrorReply } from '../../commands/reply.ts';
import { type Effects, type Ran, Run, runsOf, type WrittenKey } from '../../dispatch/effects/run.ts';
import type { CommandStats } from '../../dispatch/observe/command-stats.ts';
import { isPublication } from '../../dispatch/pubsub/notify-events.ts';
import { topicKind } from '../../dispatch/pubsub/pubsub-topics.ts';
import { isRowType } from '../../keyspace/rows/head.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { type ByteReader, type ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { copyOf } from '../../util/bytes.ts';
import { readCommandName, writeCommandName } from './command-names.ts';
import { ARRAY_TAG, readReplyValue, writeReplyValue } from './reply-codec.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';

/** Returns the capability that a request to this member will need, or undefined if it must have the earlier form. */
export function needsOf(view: Pick<ClusterView, 'supports'>, target: MemberId): 'effects' | undefined {
  return view.supports(target, 'effects') ? 'effects' : undefined;
}

/** Returns the index of a key among those of the answer, or undefined if the answer does not name it. */
export type KeyIndex = (row: RowName) => number | undefined;

/** For an answer about one key. */
export const ONLY_KEY: KeyIndex = () => 0;

/** What the client's node needs to decode runs. */
export interface RunContext {
  readonly keys: readonly RowName[];
  readonly stats: Pick<CommandStats, 'named'>;
}

interface Carrier {
  readonly tag: number;
  /** Writes nothing if the run has no such effect. */
  write(out: ByteWriter, run: Run, indexOf: KeyIndex): void;
  /** Reads what follows the tag. */
  read(from: ByteReader, run: Run, context: RunContext, isOne: boolean): void;
}

const FIRST_TAG = 64;
const JUST_ONE = 128;
const MAX_COUNT = 2 ** 31 - 1;

function counter(tag: number, name: 'hits' | 'misses' | 'changes' | 'workUs'): Carrier {
  return {
    tag,
    write(out, run) {
      const count = Math.min(MAX_COUNT, Math.round(run[name]));
      if (count === 1) out.u8(tag + JUST_ONE);
      else if (count > 1) out.u8(tag).count(count);
    },
    read(from, run, _context, isOne) {
      run[name] = isOne ? 1 : from.count();
    },
  };
}

const CARRIERS: { readonly [Kind in keyof Effects]: Carrier } = {
  hits: counter(64, 'hits'),
  misses: counter(65, 'misses'),
  changes: counter(66, 'changes'),
  written: {
    tag: 67,
    write(out, { written }, indexOf) {
      if (written.length === 0) return;
      const known = written.filter(({ row }) => indexOf(row) !== undefined);
      out.u8(this.tag).count(known.length);
      for (const { row, type, isSeen, lostDeadlineMs } of known) {
        out.count(4 * (indexOf(row) as number) + Number(isSeen) + (lostDeadlineMs > 0 ? 2 : 0)).u8(type);
        if (lostDeadlineMs > 0) out.u64(Math.min(lostDeadlineMs, Number.MAX_SAFE_INTEGER));
      }
    },
    read(from, run, { keys }) {
      for (let left = from.count(); left > 0; left--) run.addWritten(readWritten(from, keys));
    },
  },
  readsNothing: {
    tag: 68,
    write(out, { readsNothing }) {
      if (readsNothing) out.u8(this.tag);
    },
    read(_from, run) {
      run.readsNothing = true;
    },
  },
  // The other notes are announced by the node that has ordered the write.
  notes: {
    tag: 69,
    write(out, { notes }) {
      if (!notes.some(isPublication)) return;
      const messages = notes.filter(isPublication);
      out.u8(this.tag).count(messages.length);
      for (const { kind, channel, message } of messages) out.u8(kind).block(channel).block(message);
    },
    read(from, run) {
      for (let left = from.count(); left > 0; left--) readMessage(from, run);
    },
  },
  workUs: counter(70, 'workUs'),
  scriptCalls: {
    tag: 71,
    write(out, { scriptCalls }) {
      if (scriptCalls.length === 0) return;
      out.u8(this.tag).count(scriptCalls.length);
      for (const { stat, calls, failed, rejected, totalUs } of scriptCalls) {
        const hasErrors = failed + rejected > 0;
        writeCommandName(out, stat.name);
        out.count(2 * Math.min(MAX_COUNT, calls) + Number(hasErrors)).count(Math.min(MAX_COUNT, Math.round(totalUs)));
        if (hasErrors) out.count(failed).count(rejected);
      }
    },
    read(from, run, { stats }) {
      for (let left = from.count(); left > 0; left--) {
        const stat = stats.named(readCommandName(from));
        const calls = from.count();
        const totalUs = from.count();
        const failed = calls % 2 === 0 ? 0 : from.count();
        const rejected = calls % 2 === 0 ? 0 : from.count();
        // A later release may have commands that this one lacks.
        if (stat !== undefined) run.addScriptCalls({ stat, calls: calls >>> 1, failed, rejected, totalUs });
      }
    },
  },
};

const BY_TAG = Object.values(CARRIERS).toSorted((a, b) => a.tag - b.tag);

function readWritten(from: ByteReader, keys: readonly RowName[]): WrittenKey {
  const code = from.count();
  const row = keys[code >>> 2];
  const type = from.u8();
  if (row === undefined || !isRowType(type)) throw new DamagedError('a run has an invalid written key');
  return { row, type, isSeen: (code & 1) !== 0, lostDeadlineMs: (code & 2) === 0 ? 0 : from.u64() };
}

export function readMessage(from: ByteReader, run: Run): void {
  const kind = from.u8();
  if (kind !== topicKind.CHANNEL && kind !== topicKind.SHARD)
    throw new DamagedError('a forwarded message has an unknown kind of channel');
  run.addNote({ kind, channel: copyOf(from.block()), message: copyOf(from.block()) });
}

export function writeRun(out: ByteWriter, run: Run, indexOf: KeyIndex): void {
  if (out.isCompact) for (const carrier of BY_TAG) carrier.write(out, run, indexOf);
  writeReplyValue(out, run.reply);
}

/** Reads into new memory. `first` is given if the first tag has been read. */
export function readRun(from: ByteReader, context: RunContext, first = from.u8()): Run {
  const run = new Run();
  let tag = first;
  for (; tag >= FIRST_TAG; tag = from.u8()) {
    const carrier = BY_TAG[(tag % JUST_ONE) - FIRST_TAG];
    if (carrier === undefined) throw new DamagedError(`a run has an effect with the unknown tag ${tag}`);
    carrier.read(from, run, context, tag >= JUST_ONE);
  }
  run.reply = readReplyValue(from, 0, tag);
  run.wasElsewhere = true;
  return run;
}

export function writeRan(out: ByteWriter, ran: Ran, indexOf: KeyIndex): void {
  if (!(ran instanceof Run)) out.u8(ARRAY_TAG).count(ran.length);
  for (const run of runsOf(ran)) writeRun(out, run, indexOf);
}

export function readRan(from: ByteReader, context: RunContext): Ran {
  const first = from.u8();
  if (first !== ARRAY_TAG) return readRun(from, context, first);
  const runs: Run[] = [];
  for (let left = from.count(); left > 0; left--) runs.push(readRun(from, context));
  return runs;
}

/** A node of an earlier release expects each command to have the error that has dropped them all. */
export function forEachCommand(ran: Ran, commands: number): Ran {
  return ran instanceof Run && ran.reply instanceof ErrorReply ? Array.from({ length: commands }, () => ran) : ran;
}

/** Upper bounds for the counters of a run, and for one entry in a list of effects. */
const COUNTERS_BYTES = 48;
const ENTRY_BYTES = 64;

/** Returns an upper bound on the encoded length. */
export function ranBytes(ran: Ran): number {
  let bytes = 5;
  for (const { reply, written, scriptCalls, notes } of runsOf(ran)) {
    bytes += COUNTERS_BYTES + replyBytes(reply) + ENTRY_BYTES * (written.length + scriptCalls.length);
    for (const note of notes) if (isPublication(note)) bytes += ENTRY_BYTES + note.channel.length + note.message.length;
  }
  return bytes;
}

/** Numbers the keys of an answer, the first time that a run needs that. */
export function indexAmong(keys: ReadonlyMap<RowName, unknown>): KeyIndex {
  let indexes: Map<RowName, number> | undefined;
  return (row) => (indexes ??= new Map(Array.from(keys.keys(), (key, i) => [key, i]))).get(row);
}
