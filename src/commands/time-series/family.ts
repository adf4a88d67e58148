/** Declares the data type of time series, and the commands that name their keys. */

import { rowType } from '../../keyspace/rows/head.ts';
import { keyText } from '../../keyspace/rows/row-key.ts';
import { groupBy } from '../../util/arrays.ts';
import { docsOf } from '../collections/collection-row.ts';
import type { Command } from '../command.ts';
import { each, type EventLetter, type EventRule } from '../events.ts';
import type { Family } from '../family.ts';
import { FIRST_KEY, TWO_KEYS } from '../key-row.ts';
import { encodedType } from '../keys/encoded-type.ts';
import { follow } from './follow.ts';
import { info, isLongInfo } from './info.ts';
import { pivot } from './pivot.ts';
import { admitSeries, contentOfSeries, dumpSeries, isSeriesValue, restoreSeries, seriesRestored } from './rdb.ts';
import { get, hasLatest, longRead, range } from './read.ts';
import { removeReferences, renameReferences } from './rules.ts';
import { add, addMany, alter, create, createRule, deleteRule, increment, remove } from './write.ts';

export const seriesDoc = docsOf('timeseries');

const ENCODING = '[ENCODING (COMPRESSED|UNCOMPRESSED)]';
const SETTINGS =
  '[RETENTION retention:i] [CHUNK_SIZE size:i] [DUPLICATE_POLICY policy] [IGNORE max-time:i max-change:d] [LABELS (label text)...]';
export const RANGE_SYNTAX =
  'from to [LATEST] [FILTER_BY_TS timestamp:i...] [FILTER_BY_VALUE min:d max:d] [COUNT count:i] [ALIGN align] [AGGREGATION aggregators duration:i] [BUCKETTIMESTAMP position] [EMPTY]';

const COMPACTED = 'ts.add:dest';

const PER_RULE = 'O(R) for R compaction rules';
export const PER_SAMPLE = 'O(N) for N samples in the range';

type Entry = Omit<Command, 'flags' | 'access' | 'categories'> & Partial<Command>;

function writing(entry: Entry): Command {
  return {
    keys: FIRST_KEY,
    keyFlags: 'RW update',
    flags: ['write', 'denyoom', 'module'],
    access: 'update',
    categories: ['timeseries'],
    ...entry,
  };
}

function reading(entry: Entry): Command {
  return writing({
    flags: ['readonly', 'module'],
    keyFlags: 'RO access',
    access: 'read',
    meetsOtherRows: hasLatest,
    ...entry,
  });
}

/** The key in argument 1, and in every `step`th one after it, has the event `named`. Any other key has `other`. */
function eventsOf(letter: EventLetter, named: string, other: string, step = Infinity): EventRule {
  return (touched, args, put) => {
    const keys = new Set<string>();
    for (let i = 1; i < args.count; i += step) keys.add(args.text(i));
    const { own = [], others = [] } = Object.fromEntries(
      groupBy(touched, ({ row }) => (keys.has(keyText(row.head, row.headLength)) ? 'own' : 'others')),
    );
    // Redis compacts before it reports the new sample. A destination that has just been created has none.
    if (other === COMPACTED) for (const one of others) if (one.wasLive) put('d', other, one);
    for (const one of own) put(letter, named, one);
    if (other !== COMPACTED) for (const one of others) put('d', other, one);
  };
}

const commands: readonly Command[] = [
  writing({
    name: 'ts.create',
    arity: -2,
    syntax: `key ${ENCODING} ${SETTINGS}`,
    events: each('d', 'ts.create'),
    doc: seriesDoc('Creates a time series.', '1.0.0'),
    run: create,
  }),
  writing({
    name: 'ts.alter',
    arity: -2,
    syntax: `key ${SETTINGS}`,
    events: each('d', 'ts.alter'),
    doc: seriesDoc('Changes the settings or the labels of a time series.', '1.0.0'),
    run: alter,
  }),
  writing({
    name: 'ts.add',
    keyFlags: 'RW insert',
    arity: -4,
    syntax: `key timestamp value:d [ON_DUPLICATE override] ${ENCODING} ${SETTINGS}`,
    followsReferences: true,
    events: eventsOf('d', 'ts.add', COMPACTED),
    doc: seriesDoc('Adds a sample to a time series, which it creates if necessary.', '1.0.0', PER_RULE),
    run: add,
  }),
  writing({
    name: 'ts.madd',
    arity: -4,
    syntax: '(key timestamp value:d)...',
    keys: { first: 1, last: -1, step: 3 },
    access: 'transaction',
    followsReferences: true,
    events: eventsOf('d', 'ts.add', COMPACTED, 3),
    doc: seriesDoc('Adds samples to existing time series.', '1.0.0', 'O(N*R) for N samples and R compaction rules'),
    run: addMany,
  }),
  ...(
    [
      ['ts.incrby', 1, 'higher'],
      ['ts.decrby', -1, 'lower'],
    ] as const
  ).map(([name, sign, word]) =>
    writing({
      name,
      arity: -3,
      syntax: `key amount:d [TIMESTAMP timestamp] ${ENCODING} ${SETTINGS}`,
      followsReferences: true,
      events: eventsOf('g', name, COMPACTED),
      doc: seriesDoc(`Adds a sample that is ${word} than the newest one by an amount.`, '1.0.0', PER_RULE),
      run: (view, args, context) => increment(view, args, context, sign),
    }),
  ),
  writing({
    name: 'ts.del',
    keyFlags: 'RW delete',
    arity: 4,
    syntax: 'key from to',
    flags: ['write', 'module'],
    followsReferences: true,
    events: each('d', 'ts.del'),
    doc: seriesDoc('Deletes the samples between two timestamps.', '1.6.0', 'O(N) for N chunks in the range'),
    run: remove,
  }),
  writing({
    name: 'ts.createrule',
    arity: -6,
    syntax: 'source:k destination:k AGGREGATION aggregator duration:i [align:i]',
    // The rule shows the source's values to every user who may read the destination.
    keyFlags: ['RW access update', 'RW update'],
    keys: TWO_KEYS,
    access: 'transaction',
    events: eventsOf('d', 'ts.createrule:src', 'ts.createrule:dest'),
    doc: seriesDoc('Creates a compaction rule.', '1.0.0', PER_RULE),
    run: createRule,
  }),
  writing({
    name: 'ts.deleterule',
    arity: 3,
    syntax: 'source:k destination:k',
    flags: ['write', 'module'],
    keys: TWO_KEYS,
    access: 'transaction',
    events: eventsOf('d', 'ts.deleterule:src', 'ts.deleterule:dest'),
    doc: seriesDoc('Deletes a compaction rule.', '1.0.0', PER_RULE),
    run: deleteRule,
  }),
  reading({
    name: 'ts.get',
    arity: -2,
    syntax: 'key [LATEST]',
    doc: seriesDoc('Returns the newest sample of a time series.', '1.0.0'),
    run: get,
  }),
  reading({
    name: 'ts.info',
    arity: -2,
    syntax: 'key [DEBUG]',
    meetsOtherRows: 'perhaps',
    doc: seriesDoc('Describes a time series.', '1.0.0', PER_RULE),
    ...longRead(info),
    isLong: isLongInfo,
  }),
  {
    name: 'ts.read',
    arity: -3,
    syntax: 'key timestamp [BLOCK milliseconds:i min-count:i] [MAX_COUNT max-count:i]',
    keys: FIRST_KEY,
    flags: ['readonly', 'blocking', 'module'],
    access: 'read',
    categories: ['timeseries'],
    doc: seriesDoc('Returns the samples from a timestamp on, and can wait for them.', '8.10.0', PER_SAMPLE),
    ...follow,
  },
  ...[false, true].flatMap((reverse) => {
    const [name, order] = reverse ? ['revrange', 'newest first'] : ['range', 'oldest first'];
    return [
      reading({
        name: `ts.${name}`,
        arity: -4,
        syntax: `key ${RANGE_SYNTAX}`,
        doc: seriesDoc(`Returns or aggregates a range of samples, ${order}.`, reverse ? '1.4.0' : '1.0.0', PER_SAMPLE),
        ...longRead(range(reverse)),
      }),
      reading({
        name: `ts.n${name}`,
        arity: -5,
        syntax: `numkeys:i key... ${RANGE_SYNTAX}`,
        flags: ['readonly', 'module', 'movablekeys'],
        doc: seriesDoc(`Joins the ranges of several time series by timestamp, ${order}.`, '8.10.0', PER_SAMPLE),
        ...pivot(reverse),
      }),
    ];
  }),
];

export const timeSeries: Family = {
  noun: 'time series',
  module: { name: 'timeseries', version: 80_800, commandPrefixes: ['ts.'] },
  commands,
  consoleCommands: 'ts.info ts.range ts.add ts.del',
  types: [
    {
      ...encodedType({
        type: rowType.TIME_SERIES,
        feature: 'time-series',
        accepts: isSeriesValue,
        dump: dumpSeries,
        restore: restoreSeries,
        contentOf: contentOfSeries,
      }),
      admit: admitSeries,
      restored: seriesRestored,
      renamed: renameReferences,
      copied: removeReferences,
    },
  ],
};
