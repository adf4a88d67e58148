/**
 * HOTKEYS and KV.HOTKEYS: the keys that clients use most. HOTKEYS is two commands in one: that of Redis measures what
 * HOTKEYS START asks for, and that of Valkey samples all the time once `hotkeys-top-k` is set. HOTKEYS GET shows the
 * measurement if there is one, else the sample.
 */

import { bytesOf } from '../util/bytes.ts';
import type { Args } from '../commands/args.ts';
import { CommandError, SYNTAX_ERROR } from '../commands/errors.ts';
import { DoubleReply, MapReply, OK, type Reply } from '../commands/reply.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { HotKeys, HotKeySession, SessionOptions } from '../dispatch/observe/hot-keys.ts';
import type { TopKey } from '../dispatch/observe/top-keys.ts';
import { SLOT_COUNT } from '../schema/slot.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { container, plainRow } from './server-row.ts';
import { slotNumberAt } from '../commands/key-row.ts';

const DEFAULT_COUNT = 10;
const MAX_COUNT = 64;
const MAX_SECONDS = 1_000_000;

function start(_view: View, args: Args, { server }: ServerContext): Reply {
  const options = optionsIn(args);
  const { hotKeys } = server;
  if (hotKeys.session !== undefined && hotKeys.isRunning(hotKeys.session)) {
    throw new CommandError('ERR hotkey tracking session already in progress');
  }
  hotKeys.start(options, server.machine.cpu());
  return OK;
}

function optionsIn(args: Args): SessionOptions {
  if (args.count < 4 || args.upper(2) !== 'METRICS') throw new CommandError('ERR METRICS parameter is required');
  const named = numberAt(args, 3, 1, 2, 'ERR METRICS count must be > 0 and <= 2');
  const metrics = new Set<string>();
  let i = 4;
  for (; i < args.count && metrics.size < named && ['CPU', 'NET'].includes(args.upper(i)); i++) {
    if (metrics.has(args.upper(i))) throw new CommandError(`ERR METRICS ${args.upper(i)} defined more than once!`);
    metrics.add(args.upper(i));
  }
  if (metrics.size === 0 && i < args.count)
    throw new CommandError('ERR METRICS no valid metrics passed. Supported: CPU|NET');
  if (metrics.size !== named) {
    throw new CommandError('ERR METRICS count does not match number of metric types provided');
  }
  const options = { cpu: metrics.has('CPU'), net: metrics.has('NET'), count: DEFAULT_COUNT, seconds: 0, sampledOf: 1 };
  let slots: Set<number> | undefined;
  for (; i < args.count; i += 2) {
    const name = args.upper(i);
    if (i + 1 === args.count) throw new CommandError(SYNTAX_ERROR);
    if (name === 'COUNT') {
      options.count = numberAt(args, i + 1, 1, MAX_COUNT, `ERR COUNT must be between 1 and ${MAX_COUNT}`);
    } else if (name === 'DURATION') {
      options.seconds = numberAt(args, i + 1, 1, MAX_SECONDS, `ERR DURATION must be between 1 and ${MAX_SECONDS}`);
    } else if (name === 'SAMPLE') {
      options.sampledOf = numberAt(args, i + 1, 1, Number.MAX_SAFE_INTEGER, 'ERR SAMPLE ratio must be positive');
    } else if (name === 'SLOTS') {
      if (slots !== undefined) throw new CommandError('ERR SLOTS parameter already specified');
      slots = slotsAt(args, i + 1);
      i += slots.size;
    } else throw new CommandError(SYNTAX_ERROR);
  }
  return { ...options, slots };
}

function slotsAt(args: Args, at: number): Set<number> {
  const count = numberAt(args, at, 1, SLOT_COUNT, `ERR SLOTS count must be between 1 and ${SLOT_COUNT}`);
  if (at + count >= args.count) throw new CommandError('ERR not enough slot numbers provided');
  const slots = new Set(Array.from({ length: count }, (_, i) => slotNumberAt(args, at + 1 + i)));
  if (slots.size < count) throw new CommandError('ERR duplicate slot number');
  return slots;
}

/** A range of one slot has no end. */
function rangesOf(slots: ReadonlySet<number> | undefined): number[][] {
  if (slots === undefined) return [[0, SLOT_COUNT - 1]];
  const ranges: number[][] = [];
  for (const slot of [...slots].sort((a, b) => a - b)) {
    const range = ranges.at(-1);
    if (range?.at(-1) === slot - 1) range[1] = slot;
    else ranges.push([slot]);
  }
  return ranges;
}

function numberAt(args: Args, i: number, min: number, max: number, message: string): number {
  const text = args.text(i);
  const value = /^\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
  if (!(value >= min && value <= max)) throw new CommandError(message);
  return value;
}

function stop(_view: View, _args: Args, { server: { hotKeys } }: ServerContext): Reply {
  const { session } = hotKeys;
  if (session === undefined || !hotKeys.isRunning(session)) return null;
  hotKeys.stop(session);
  return OK;
}

function reset(_view: View, _args: Args, { server: { hotKeys } }: ServerContext): Reply {
  const { session } = hotKeys;
  if (session !== undefined && hotKeys.isRunning(session)) {
    throw new CommandError('ERR hotkey tracking session in progress, stop tracking first');
  }
  hotKeys.reset();
  return OK;
}

function get(_view: View, _args: Args, { server }: ServerContext): Reply {
  const { session } = server.hotKeys;
  if (session === undefined) return watchedKeys(server.hotKeys);
  return [new MapReply(sessionFields(server.hotKeys, session, server.machine.cpu(), server.env.clock.wallMs()))];
}

/** As Valkey answers once `hotkeys-top-k` is set; Redis answers null while there is no measurement. */
function watchedKeys(hotKeys: HotKeys): Reply {
  const keys = hotKeys.watchedKeys();
  if (keys === undefined) return null;
  return keys.map(
    ({ key, database, perSecond }) =>
      new MapReply([
        ['key', bytesOf(key)],
        ['db', database],
        ['qps', Math.round(perSecond)],
      ]),
  );
}

function sessionFields(
  hotKeys: HotKeys,
  session: HotKeySession,
  cpu: { readonly userUs: number; readonly systemUs: number },
  nowMs: number,
): [string, Reply][] {
  const { options, startedMs, startedCpu } = session;
  const isRunning = hotKeys.isRunning(session);
  const ofSlots = (measure: 'us' | 'bytes', name: (commands: string) => string): [string, Reply][] => {
    if (options.slots === undefined) return [];
    const all: [string, Reply] = [name('all'), Math.round(session.selected[measure])];
    return options.sampledOf === 1 ? [all] : [[name('sampled'), Math.round(session.sampled[measure])], all];
  };
  const fields: [string, Reply][] = [
    ['tracking-active', Number(isRunning)],
    ['sample-ratio', options.sampledOf],
    ['selected-slots', rangesOf(options.slots)],
    ...ofSlots('us', (commands) => `${commands}-commands-selected-slots-us`),
    ['all-commands-all-slots-us', session.allUs],
    ...ofSlots('bytes', (commands) => `net-bytes-${commands}-commands-selected-slots`),
    ['net-bytes-all-commands-all-slots', session.allBytes],
    ['collection-start-time-unix-ms', startedMs],
    ['collection-duration-ms', (session.endedMs ?? nowMs) - startedMs],
  ];
  if (options.cpu) {
    fields.push(
      ['total-cpu-time-user-ms', Math.round((cpu.userUs - startedCpu.userUs) / 1000)],
      ['total-cpu-time-sys-ms', Math.round((cpu.systemUs - startedCpu.systemUs) / 1000)],
    );
  }
  if (options.net) fields.push(['total-net-bytes', session.allBytes]);
  if (options.cpu) fields.push(['by-cpu-time-us', flat(session.byTime.highest(options.count))]);
  if (options.net) fields.push(['by-net-bytes', flat(session.byBytes.highest(options.count))]);
  return fields;
}

function flat(keys: readonly TopKey[]): Reply {
  return keys.flatMap(({ key, sum }): Reply[] => [bytesOf(key), Math.round(sum)]);
}

/** KV.HOTKEYS [count]: the keys used most in the last ten seconds, without anything to start before. */
function hottest(_view: View, args: Args, { server }: ServerContext): Reply {
  if (args.count > 2) throw new CommandError(SYNTAX_ERROR);
  const count =
    args.count === 1 ? DEFAULT_COUNT : numberAt(args, 1, 1, MAX_COUNT, `ERR count must be between 1 and ${MAX_COUNT}`);
  return server.hotKeys.hottest(count).map(
    ({ key, database, perSecond, share }) =>
      new MapReply([
        ['key', bytesOf(key)],
        ['db', database],
        ['per-second', Math.round(perSecond)],
        ['share', new DoubleReply(Math.round(share * 1000) / 1000)],
      ]),
  );
}

const group = 'server';

export const hotkeysCommands: readonly ServerCommand[] = [
  container({
    name: 'hotkeys',
    group,
    since: '8.6.0',
    summary: 'Finds the keys that cost the most time and traffic.',
    subcommands: [
      plainRow(group, {
        name: 'start',
        arity: -2,
        syntax:
          '(METRICS count:i [CPU] [NET]) [COUNT k:i] [DURATION seconds:i] [SAMPLE ratio:i] [(SLOTS count:i slot:i...)]',
        flags: ['admin', 'noscript'],
        since: '8.6.0',
        summary: 'Starts a measurement.',
        run: start,
      }),
      plainRow(group, {
        name: 'stop',
        arity: 2,
        flags: ['admin', 'noscript'],
        since: '8.6.0',
        summary: 'Ends the measurement, and keeps the result.',
        run: stop,
      }),
      plainRow(group, {
        name: 'get',
        arity: 2,
        flags: ['admin', 'noscript'],
        since: '8.6.0',
        summary: 'Returns the result so far.',
        complexity: 'O(K) for K keys',
        run: get,
      }),
      plainRow(group, {
        name: 'reset',
        arity: 2,
        flags: ['admin', 'noscript'],
        since: '8.6.0',
        summary: 'Discards the result.',
        run: reset,
      }),
    ],
    help: [
      'START METRICS <count> [CPU] [NET] [COUNT <keys>] [DURATION <seconds>] [SAMPLE <ratio>] [SLOTS <count> <slot> ...]',
      '    Measure the time (CPU) and the bytes (NET) that each key costs.',
      'STOP',
      '    End the measurement; GET still has the result.',
      'GET',
      '    Return the keys that cost the most; without a measurement, those used most if hotkeys-top-k is set.',
      'RESET',
      '    Forget the result.',
    ],
  }),
  plainRow(group, {
    name: 'kv.hotkeys',
    arity: -1,
    syntax: '[count:i]',
    flags: ['admin', 'noscript', 'loading', 'stale'],
    since: '0.1.0',
    summary: "Returns the keys that this node's clients used most in the last ten seconds.",
    complexity: 'O(N) for N keys',
    run: hottest,
  }),
];
