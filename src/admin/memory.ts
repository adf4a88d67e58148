/** MEMORY: memory of the process, and of single keys. */

import { ELEMENT } from '../keyspace/cells/elements.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { Args } from '../commands/args.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { clientMemory } from './info-sections.ts';
import { hasElements, headFlag, rowType } from '../keyspace/rows/head.ts';
import { HEAD_OVERHEAD } from '../keyspace/rows/row-key.ts';
import { DoubleReply, MapReply, OK, type Reply, VerbatimReply } from '../commands/reply.ts';
import { INT64_MIN } from '../commands/number.ts';
import { container, integerOf, plainRow, syntaxError } from './server-row.ts';
import { NOT_AN_INTEGER } from '../commands/errors.ts';
import { dataTypeOf } from '../commands/families.ts';

/**
 * Bytes that a row, or an element in a cell, takes besides its key and value: head, record, and index entry of the
 * memtable.
 */
const ROW_OVERHEAD_BYTES = 48;

/** Elements sampled by default, as in Redis; and at most, whatever SAMPLES says. */
const SAMPLES = 5;
const MAX_SAMPLES = 10_000;

function usage(view: View, args: Args): Reply {
  let samples = SAMPLES;
  if (args.count > 3) {
    if (args.count !== 5 || args.upper(3) !== 'SAMPLES') throw syntaxError();
    const wanted = integerOf(args, 4, NOT_AN_INTEGER, INT64_MIN);
    if (wanted < 0) throw syntaxError();
    samples = wanted === 0 ? MAX_SAMPLES : Math.min(wanted, MAX_SAMPLES);
  }
  const key = args.at(2);
  const row = view.row(key);
  if (!row.live) return null;
  const value = hasElements(row.storedType) ? collectionBytes(view, row, samples) : view.stringLength(row);
  return key.length + HEAD_OVERHEAD + ROW_OVERHEAD_BYTES + value;
}

/** Size of a collection or of a string in pieces, estimated from some of its elements. */
function collectionBytes(view: View, row: Row, samples: number): number {
  const elements = view.elements(row);
  const inCells = (row.before.flags & headFlag.CELLS) !== 0;
  const apart = inCells ? row.headLength + ROW_OVERHEAD_BYTES : 0;
  let each = 0;
  for (const tag of dataTypeOf(row.type)?.sampledTags ?? [ELEMENT]) {
    let seen = 0;
    let bytes = 0;
    elements.each(tag, {}, (key, value) => {
      bytes += apart + key.length + value.length;
      return ++seen < samples;
    });
    if (seen > 0) each += bytes / seen;
  }
  // A member of a sorted set is stored in two elements.
  const copies = row.type === rowType.SORTED_SET ? 2 : 1;
  return elements.meta.length + Math.round(each * elements.count * copies);
}

function stats(_view: View, _args: Args, { server }: ServerContext): Reply {
  const { residentBytes, heapBytes, heapTotalBytes, externalBytes } = server.machine.memory();
  const used = heapBytes + externalBytes;
  const active = heapTotalBytes + externalBytes;
  const peak = server.stats.notePeakMemory(used);
  let keys = 0;
  for (let i = 0; i < server.settings.databases; i++) keys += server.keyspace.size(server.keyspace.physicalDatabase(i));
  return new MapReply([
    ['peak.allocated', peak],
    ['total.allocated', used],
    ['startup.allocated', 0],
    ['replication.backlog', 0],
    ['clients.slaves', 0],
    ['clients.normal', clientMemory(server)],
    ['cluster.links', 0],
    ['aof.buffer', 0],
    ['lua.caches', server.scripts.bytes],
    ['functions.caches', 0],
    ['overhead.total', heapBytes],
    ['keys.count', keys],
    ['keys.bytes-per-key', keys === 0 ? 0 : Math.floor(externalBytes / keys)],
    ['dataset.bytes', externalBytes],
    ['dataset.percentage', new DoubleReply(used === 0 ? 0 : (100 * externalBytes) / used)],
    ['peak.percentage', new DoubleReply(peak === 0 ? 0 : (100 * used) / peak)],
    ['allocator.allocated', used],
    ['allocator.active', active],
    ['allocator.resident', residentBytes],
    ['allocator-fragmentation.ratio', new DoubleReply(active === 0 ? 0 : active / used)],
    ['allocator-fragmentation.bytes', active - used],
    ['allocator-rss.ratio', new DoubleReply(active === 0 ? 0 : residentBytes / active)],
    ['allocator-rss.bytes', residentBytes - active],
    ['rss-overhead.ratio', new DoubleReply(1)],
    ['rss-overhead.bytes', 0],
    ['fragmentation', new DoubleReply(used === 0 ? 0 : residentBytes / used)],
    ['fragmentation.bytes', residentBytes - used],
  ]);
}

function mib(bytes: number): string {
  return `${Math.round(bytes / 1024 / 1024)} MiB`;
}

function doctor(_view: View, _args: Args, { server }: ServerContext): Reply {
  const { residentBytes } = server.machine.memory();
  return new VerbatimReply(
    'txt',
    `The process uses ${mib(residentBytes)} of its memory-budget of ${mib(server.memoryPlan.budgetBytes)}. Data lives on disk, and INFO memory shows how the budget is divided.\n`,
  );
}

function mallocStats(_view: View, _args: Args, { server }: ServerContext): Reply {
  const { residentBytes, heapBytes, heapTotalBytes, externalBytes } = server.machine.memory();
  return new VerbatimReply(
    'txt',
    `resident ${residentBytes}\nheap ${heapBytes} of ${heapTotalBytes}\nbuffers ${externalBytes}\n`,
  );
}

export const memoryCommands: readonly ServerCommand[] = [
  container({
    name: 'memory',
    group: 'server',
    since: '4.0.0',
    summary: 'Reports memory usage.',
    subcommands: [
      plainRow(
        'server',
        {
          name: 'usage',
          tellsMisses: false,
          arity: -3,
          syntax: 'key [SAMPLES count:i]',
          keyFlags: 'RO',
          flags: ['readonly'],
          keys: { first: 2, last: 2, step: 1 },
          since: '4.0.0',
          summary: 'Returns the bytes that a key takes.',
          run: usage,
        },
        'read',
      ),
      plainRow('server', {
        name: 'stats',
        arity: 2,
        tips: ['nondeterministic_output', 'request_policy:all_shards', 'response_policy:special'],
        flags: [],
        since: '4.0.0',
        summary: 'Numbers.',
        run: stats,
      }),
      plainRow('server', {
        name: 'doctor',
        arity: 2,
        tips: ['nondeterministic_output', 'request_policy:all_shards', 'response_policy:special'],
        flags: [],
        since: '4.0.0',
        summary: 'Returns a readable memory report.',
        run: doctor,
      }),
      plainRow('server', {
        name: 'malloc-stats',
        arity: 2,
        tips: ['nondeterministic_output', 'request_policy:all_shards', 'response_policy:special'],
        flags: [],
        since: '4.0.0',
        summary: 'Returns memory statistics of the JavaScript runtime.',
        run: mallocStats,
      }),
      plainRow('server', {
        name: 'purge',
        arity: 2,
        tips: ['request_policy:all_shards', 'response_policy:all_succeeded'],
        flags: [],
        since: '4.0.0',
        summary: 'Accepted but ignored: the runtime collects garbage automatically.',
        run: () => OK,
      }),
    ],
    help: [
      'USAGE <key> [SAMPLES <count>]',
      '    Return the bytes that a key and its value take.',
      'STATS | MALLOC-STATS | DOCTOR',
      '    Return memory usage as statistics or as a readable report.',
      'PURGE',
      '    Accepted but ignored.',
    ],
  }),
];
