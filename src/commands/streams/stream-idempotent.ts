/** Commands on the idempotent producers of a stream (Redis 8.6): XCFGSET and XIDMPRECORD. XADD is in stream-plain.ts. */

import { equalBytes } from '../../util/bytes.ts';
import { MAX_IDMP_DURATION_S, MAX_IDMP_SIZE } from '../../rdb/stream.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { noEvents } from '../events.ts';
import { clampedIntegerOf } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import { OK, type Reply } from '../reply.ts';
import { idAt } from './stream-id.ts';
import { Producers } from './stream-producers.ts';
import { existingStreamAt, type Stream, streamCommand, streamDoc, unseen } from './stream-row.ts';

export const idempotentStreamCommands: readonly Command[] = [
  streamCommand({
    name: 'xcfgset',
    syntax: 'key [IDMP-DURATION idmp-duration:i] [IDMP-MAXSIZE idmp-maxsize:i]',
    keyFlags: 'RW update',
    events: noEvents,
    arity: -2,
    flags: ['write', 'fast'],
    access: 'update',
    doc: streamDoc('Sets for how long, and how many, messages of idempotent producers are remembered.', '8.6.0'),
    ...unseen(configure),
  }),
  streamCommand({
    name: 'xidmprecord',
    syntax: 'key pid iid stream-id',
    keyFlags: 'RW update',
    events: noEvents,
    arity: 5,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: streamDoc('Records the producer and idempotent id of an existing entry, for append-only files.', '8.6.2'),
    ...unseen(record),
  }),
];

/** The producers of a stream. At their first use the stream takes its limits from the configuration. Throws `Miss`. */
export function producersOf(view: View, stream: Stream, { config }: Context): Producers {
  return (
    Producers.find(stream, view.nowMs) ??
    new Producers(stream, view.nowMs, {
      durationS: config.get('stream-idmp-duration'),
      maxSize: config.get('stream-idmp-maxsize'),
    })
  );
}

const LIMITS: ReadonlyMap<string, { readonly max: number; readonly unit: string }> = new Map([
  ['IDMP-DURATION', { max: MAX_IDMP_DURATION_S, unit: 'seconds' }],
  ['IDMP-MAXSIZE', { max: MAX_IDMP_SIZE, unit: 'entries' }],
]);

function configure(view: View, args: Args, context: Context): Reply {
  const producers = producersOf(view, existingStreamAt(view, args), context);
  const given = new Map<string, number>();
  for (let i = 2; i < args.count; i += 2) {
    const name = optionName(args, i);
    const limit = LIMITS.get(name);
    if (limit === undefined || i + 1 >= args.count) throw syntaxError();
    if (given.has(name)) throw new CommandError(`ERR ${name} specified multiple times`);
    const value = clampedIntegerOf(args, i + 1);
    if (value < 1 || value > limit.max) {
      throw new CommandError(`ERR ${name} must be between 1 and ${limit.max} ${limit.unit}`);
    }
    given.set(name, value);
  }
  if (given.size === 0) throw new CommandError('ERR At least one parameter must be specified');
  const before = producers.limits;
  const durationS = given.get('IDMP-DURATION') ?? before.durationS;
  const maxSize = given.get('IDMP-MAXSIZE') ?? before.maxSize;
  if (durationS !== before.durationS || maxSize !== before.maxSize) producers.clear();
  producers.limits = { durationS, maxSize };
  producers.save();
  return OK;
}

function record(view: View, args: Args, context: Context): Reply {
  const id = idAt(args, 4);
  if (args.length(2) === 0) throw new CommandError('ERR producer ID must be non-empty');
  if (args.length(3) === 0) throw new CommandError('ERR idempotent ID must be non-empty');
  const stream = existingStreamAt(view, args);
  if (stream.entry(id) === undefined) throw new CommandError('ERR No such message in stream');
  const producers = producersOf(view, stream, context);
  const known = producers.entryOf(args.at(2), args.at(3));
  if (known !== undefined) {
    if (equalBytes(known, id)) return OK;
    throw new CommandError('ERR IID already exists for this producer with a different stream ID');
  }
  producers.record(args.at(2), args.at(3), id);
  producers.save();
  return OK;
}
