/** How XREAD and XREADGROUP wait with BLOCK; the commands are in stream-read.ts. */

import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { latin1 } from '../../util/bytes.ts';
import { Args } from '../args.ts';
import type { Blocking, Command } from '../command.ts';
import { ErrorReply, MapReply, type Reply } from '../reply.ts';
import { textOfId } from './stream-id.ts';
import { nextClaimInMs, readOptions, type ReadOptions, readStreamCommands, startsOf } from './stream-read.ts';

const GONE = 'UNBLOCKED the stream key no longer exists';
const GROUP_GONE = 'NOGROUP the consumer group this client was blocked on no longer exists';

/** Streams whose last ids are read at the same time, in a cluster. */
const STREAMS_AT_ONCE = 1_000;

function timeoutMs(args: Args): number | undefined {
  const { blockMs } = readOptions(args);
  return blockMs === 0 ? Number.POSITIVE_INFINITY : blockMs;
}

/** The arguments before the keys, then key and id of one stream. */
function only(args: Args, i: number): Args {
  const { keysAt, keyCount } = readOptions(args);
  const options = Array.from({ length: keysAt }, (_, n) => args.at(n));
  return Args.ofList([...options, args.at(i), args.at(i + keyCount)]);
}

/** The arguments with other ids, where `idOf` returns one. */
function withIds(args: Args, { keysAt, keyCount }: ReadOptions, idOf: (n: number) => string | undefined): Args {
  const words = Array.from({ length: args.count }, (_, i): string | Uint8Array => args.at(i));
  for (let n = 0; n < keyCount; n++) {
    const at = keysAt + keyCount + n;
    words[at] = idOf(n) ?? args.at(at);
  }
  return Args.ofList(words);
}

function isWord(args: Args, i: number, word: string): boolean {
  return args.length(i) === 1 && args.text(i) === word;
}

/** `$`, and `+` if there was no entry, stand for the last id at the moment when the command arrived. */
function waitWords(view: View, args: Args): Args {
  const options = readOptions(args);
  const starts = startsOf(view, args, options);
  return withIds(args, options, (n) => {
    const start = starts[n];
    const at = options.keysAt + options.keyCount + n;
    if (start === undefined || !(isWord(args, at, '$') || isWord(args, at, '+'))) return undefined;
    return textOfId(start);
  });
}

/** Asks for the streams concurrently, so that each id is as close as can be to the arrival of the command. */
async function waitWordsInCluster(args: Args, ask: (words: Args) => Promise<Reply>): Promise<Args> {
  const options = readOptions(args);
  const startOf = async (n: number): Promise<string | undefined> => {
    const at = options.keysAt + options.keyCount + n;
    if (!isWord(args, at, '$') && !isWord(args, at, '+')) return undefined;
    const info = await ask(Args.of('xinfo', 'stream', args.at(options.keysAt + n)));
    const isAnsweredAtOnce = isWord(args, at, '+') && Number(fieldIn(info, 'length') ?? 0) > 0;
    return isAnsweredAtOnce ? undefined : lastIdIn(info);
  };
  const ids: (string | undefined)[] = [];
  for (let from = 0; from < options.keyCount; from += STREAMS_AT_ONCE) {
    const length = Math.min(STREAMS_AT_ONCE, options.keyCount - from);
    for (const id of await Promise.all(Array.from({ length }, (_, n) => startOf(from + n)))) ids.push(id);
  }
  return withIds(args, options, (n) => ids[n]);
}

function fieldIn(info: Reply, field: string): Reply | undefined {
  return info instanceof MapReply ? info.entries.find(([name]) => String(name) === field)?.[1] : undefined;
}

/** The last id in a reply of XINFO STREAM; the lowest id if the stream does not exist. */
function lastIdIn(info: Reply): string {
  const found = fieldIn(info, 'last-generated-id');
  if (found instanceof Uint8Array) return Buffer.from(found).toString();
  return typeof found === 'string' ? found : '0-0';
}

function groupName(args: Args): string | undefined {
  const { group } = readOptions(args);
  return group && latin1(args.at(group.nameAt));
}

const READ: Blocking = { type: rowType.STREAM, timeoutMs, only, waitWords, waitWordsInCluster };

const READ_GROUP: Blocking = {
  type: rowType.STREAM,
  timeoutMs,
  only,
  readyInMs: nextClaimInMs,
  dependsOnTime: (args) => readOptions(args).claimIdleMs !== undefined,
  group: groupName,
  gone: () => new ErrorReply(GONE),
  failed: (error) => (error.message.startsWith('NOGROUP ') ? new ErrorReply(GROUP_GONE) : error),
};

export const blockingStreamCommands: readonly Command[] = readStreamCommands.map((command) => ({
  ...command,
  blocks: command.name === 'xread' ? READ : READ_GROUP,
}));
