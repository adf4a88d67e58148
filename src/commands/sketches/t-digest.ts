/** The TDIGEST.* commands. */

import { packCollection } from '../../keyspace/cells/element-pack.ts';
import type { Elements } from '../../keyspace/cells/elements.ts';
import { LongChange } from '../../keyspace/cells/long-change.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { maxOf, sum } from '../../util/arrays.ts';
import { work } from '../../util/budget.ts';
import type { Args } from '../args.ts';
import { elementsAt, typedRowAt } from '../collections/collection-row.ts';
import { whenLoaded } from '../collections/collection-snapshot.ts';
import type { Context } from '../command.ts';
import { rowAt } from '../key-row.ts';
import { OK, type Reply } from '../reply.ts';
import type { Sliced } from '../sliced.ts';
import { scoreAt } from '../sorted-sets/sorted-set-words.ts';
import { Distribution } from './centroids.ts';
import { operate, type Operation, putAll, unpack } from './sketch-job.ts';
import {
  createSketch,
  doubleReply,
  fieldsReply,
  findOption,
  type Handler,
  integerAt,
  mapArguments,
  MERGES,
  READS,
  refuse,
  refuseArity,
  sketchCommands,
  WRITES,
} from './sketch-row.ts';
import {
  CENTROID_BYTES,
  digestCapacity,
  emptyDigestMeta,
  MAX_COMPRESSION,
  mergeCost,
  StoredDigest,
  WEIGHT_LIMIT,
} from './stored-digest.ts';

const PREFIX = 'ERR T-Digest: ';
const DEFAULT_COMPRESSION = 100;

/** What Redis needs besides the centroids. TDIGEST.INFO includes it in the memory usage. */
const OVERHEAD_BYTES = 80;

export const digestCommands = sketchCommands(
  { category: 'tdigest', group: 'tdigest', since: '2.4.0', complexity: 'O(C log C) with the compression C' },
  [
    {
      name: 'tdigest.create',
      arity: -2,
      syntax: 'key [COMPRESSION compression:i]',
      flags: WRITES,
      summary: 'Creates a t-digest.',
      complexity: 'O(1)',
      run: create,
    },
    {
      name: 'tdigest.reset',
      arity: 2,
      syntax: 'key',
      flags: WRITES,
      summary: 'Empties a t-digest.',
      complexity: 'O(1)',
      run: reset,
    },
    {
      name: 'tdigest.add',
      arity: -3,
      syntax: 'key value:d...',
      flags: WRITES,
      summary: 'Adds observations to a t-digest.',
      complexity: 'O(N) for N observations',
      run: add,
    },
    {
      name: 'tdigest.merge',
      arity: -4,
      syntax: 'destination:k numkeys:i source:k... [COMPRESSION compression:i] [OVERRIDE]',
      spansTicks: true,
      ...MERGES,
      summary: 'Merges t-digests into one.',
      complexity: 'O(N log N) for N centroids in all sources',
      run: merge,
    },
    {
      name: 'tdigest.min',
      arity: 2,
      syntax: 'key',
      flags: READS,
      summary: 'Returns the smallest observation.',
      complexity: 'O(1)',
      run: extreme('min'),
    },
    {
      name: 'tdigest.max',
      arity: 2,
      syntax: 'key',
      flags: READS,
      summary: 'Returns the largest observation.',
      complexity: 'O(1)',
      run: extreme('max'),
    },
    {
      name: 'tdigest.quantile',
      arity: -3,
      syntax: 'key quantile:d...',
      flags: READS,
      summary: 'Estimates the values at quantiles.',
      run: estimating(quantile),
    },
    {
      name: 'tdigest.cdf',
      arity: -3,
      syntax: 'key value:d...',
      flags: READS,
      summary: 'Estimates the shares of the observations below values.',
      run: estimating((of, args, i) => doubleReply(of.cdf(numberAt(args, i, 'cdf')))),
    },
    {
      name: 'tdigest.rank',
      arity: -3,
      syntax: 'key value:d...',
      flags: READS,
      summary: 'Estimates the numbers of observations below values.',
      run: rankOfValue({ reverse: false }),
    },
    {
      name: 'tdigest.revrank',
      arity: -3,
      syntax: 'key value:d...',
      flags: READS,
      summary: 'Estimates the numbers of observations above values.',
      run: rankOfValue({ reverse: true }),
    },
    {
      name: 'tdigest.byrank',
      arity: -3,
      syntax: 'key rank:i...',
      flags: READS,
      summary: 'Estimates the values at ranks, from the smallest on.',
      run: valueOfRank({ reverse: false }),
    },
    {
      name: 'tdigest.byrevrank',
      arity: -3,
      syntax: 'key reverse_rank:i...',
      flags: READS,
      summary: 'Estimates the values at ranks, from the largest on.',
      run: valueOfRank({ reverse: true }),
    },
    {
      name: 'tdigest.trimmed_mean',
      arity: 4,
      syntax: 'key low_cut_quantile:d high_cut_quantile:d',
      flags: READS,
      summary: 'Estimates the mean of the observations between two quantiles.',
      run: trimmedMean,
    },
    {
      name: 'tdigest.info',
      arity: 2,
      syntax: 'key',
      flags: READS,
      summary: 'Describes a t-digest.',
      complexity: 'O(1)',
      run: info,
    },
  ],
);

function fail(reason: string): never {
  refuse(PREFIX + reason);
}

function numberAt(args: Args, i: number, name: string): number {
  return scoreAt(args, i, `${PREFIX}error parsing ${name}`);
}

function weightReply(weight: number): Reply {
  return Number.isSafeInteger(weight) ? weight : BigInt(weight);
}

function digestAt(view: View, args: Args, i = 1): StoredDigest {
  return new StoredDigest(elementsAt(view, args, i, rowType.T_DIGEST) ?? fail('key does not exist'));
}

function distributionOf(view: View, args: Args): Distribution {
  const digest = digestAt(view, args);
  return new Distribution(digest.centroids(), digest.min, digest.max);
}

function compressionAt(args: Args, i: number): number {
  if (i === args.count) refuseArity(args);
  const compression = integerAt(args, i) ?? fail('error parsing compression parameter');
  return compression > 0 ? compression : fail('compression parameter needs to be a positive integer');
}

function makeEmpty(view: View, args: Args, compression: number, expiresAtMs?: number): Elements {
  return createSketch(view, rowAt(view, args, 1), rowType.T_DIGEST, emptyDigestMeta(compression), expiresAtMs);
}

function create(view: View, args: Args): Reply {
  if (args.count !== 2 && args.count !== 4) refuseArity(args);
  if (typedRowAt(view, args, 1, rowType.T_DIGEST).live) fail('key already exists');
  if (args.count === 4 && findOption(args, 2, 'COMPRESSION') === undefined) fail('wrong keyword');
  const compression = args.count === 4 ? compressionAt(args, 3) : DEFAULT_COMPRESSION;
  if (compression > MAX_COMPRESSION) fail('allocation failed');
  makeEmpty(view, args, compression);
  return OK;
}

function reset(view: View, args: Args): Reply {
  makeEmpty(view, args, digestAt(view, args).compression);
  return OK;
}

function add(view: View, args: Args): Reply {
  const digest = digestAt(view, args);
  for (let i = 2; i < args.count; i++) {
    const mean = numberAt(args, i, 'val parameter');
    if (!Number.isFinite(mean)) fail('val parameter needs to be a finite number');
    digest.add({ mean, weight: 1 });
  }
  if (digest.total >= WEIGHT_LIMIT) fail('overflow detected');
  digest.save();
  return OK;
}

function merge(view: View, args: Args, context: Context): Reply {
  const { live } = typedRowAt(view, args, 1, rowType.T_DIGEST);
  const count = integerAt(args, 2) ?? fail('error parsing numkeys');
  if (count <= 0) fail('numkeys needs to be a positive integer');
  const end = 3 + count;
  if (end > args.count) refuseArity(args);
  const at = findOption(args, end, 'COMPRESSION');
  const given = at === undefined ? undefined : compressionAt(args, at + 1);
  const overrides = findOption(args, end, 'OVERRIDE') !== undefined;
  if (end < args.count && given === undefined && !overrides) fail('wrong keyword');
  const kept = live && !overrides ? [digestAt(view, args)] : [];
  const sources = kept.concat(Array.from({ length: count }, (_, i) => digestAt(view, args, 3 + i)));
  const compression = given ?? kept[0]?.compression ?? maxOf(sources.map((source) => source.compression));
  if (compression > MAX_COMPRESSION) fail('allocation of destination digest failed');
  if (sum(sources.map(({ total }) => total)) >= WEIGHT_LIMIT) fail('overflow detected');
  // As in Redis, the result replaces the destination, which loses its expiry.
  const replaced = (): Elements => makeEmpty(view, args, compression, 0);
  if (mergeCost(sources) <= work.STEP) {
    const contents = sources.map((source) => source.centroids());
    new StoredDigest(replaced()).addAll(contents);
    return OK;
  }
  const row = rowAt(view, args, 1);
  const made = view.made(row);
  if (made !== undefined) putAll(replaced(), made.answer as Elements);
  else if (view.maySpanTicks)
    throw new LongChange(row, () => mergedApart(sources, compression, args, context), { visits: Infinity });
  else {
    const operation = mergeOf(sources);
    operate(replaced(), operation, args, context);
  }
  return OK;
}

function mergeOf(sources: readonly StoredDigest[]): Operation<'mergeDigests'> {
  return { name: 'mergeDigests', items: sources.map(({ array }) => array.elements.packed()), areStored: true };
}

/** Waits for the worker thread in a long change, so that the keys stay as they are and the request does not time out. */
function* mergedApart(
  sources: readonly StoredDigest[],
  compression: number,
  args: Args,
  context: Context,
): Sliced<Elements> {
  const operation = mergeOf(sources);
  const merged = unpack(packCollection(0, emptyDigestMeta(compression), []));
  yield* whenLoaded(() => operate(merged, operation, args, context));
  return merged;
}

function extreme(which: 'min' | 'max'): Handler {
  return (view, args) => {
    const digest = digestAt(view, args);
    return doubleReply(digest.total > 0 ? digest[which] : Number.NaN);
  };
}

function estimating(estimate: (of: Distribution, args: Args, i: number) => Reply): Handler {
  return (view, args) => {
    const distribution = distributionOf(view, args);
    return mapArguments(args, 2, (i) => estimate(distribution, args, i));
  };
}

function quantile(of: Distribution, args: Args, i: number): Reply {
  const fraction = numberAt(args, i, 'quantile');
  return fraction < 0 || fraction > 1 ? fail('quantile should be in [0,1]') : doubleReply(of.quantile(fraction));
}

/** A rank is -1 before the first observation, and -2 if there is none. Halves are rounded down in both directions. */
function rankOfValue({ reverse }: { reverse: boolean }): Handler {
  return estimating((of, args, i) => {
    const value = numberAt(args, i, 'value');
    if (of.total === 0) return -2;
    if (reverse ? value > of.max : value < of.min) return -1;
    const below = of.cdf(value) * of.total;
    return weightReply(reverse ? of.total - Math.round(below) : Math.max(0, Math.ceil(below - 0.5)));
  });
}

function valueOfRank({ reverse }: { reverse: boolean }): Handler {
  return estimating((of, args, i) => {
    const rank = integerAt(args, i) ?? fail('error parsing rank');
    const { total } = of;
    if (rank < 0) fail('rank needs to be non negative');
    if (rank === 0 || total === 0) return doubleReply(reverse ? of.max : of.min);
    if (rank >= total) return doubleReply(reverse ? -Infinity : Infinity);
    return doubleReply(of.quantile((reverse ? total - 1 - rank : rank) / total));
  });
}

function trimmedMean(view: View, args: Args): Reply {
  const distribution = distributionOf(view, args);
  const [lowCut, highCut] = [numberAt(args, 2, 'low_cut_percentile'), numberAt(args, 3, 'high_cut_percentile')];
  if (Math.min(lowCut, highCut) < 0 || Math.max(lowCut, highCut) > 1)
    fail('low_cut_percentile and high_cut_percentile should be in [0,1]');
  if (lowCut >= highCut) fail('low_cut_percentile should be lower than high_cut_percentile');
  return doubleReply(distribution.trimmedMean(lowCut, highCut));
}

function info(view: View, args: Args): Reply {
  const digest = digestAt(view, args);
  const capacity = digestCapacity(digest.compression);
  return fieldsReply({
    Compression: digest.compression,
    Capacity: capacity,
    'Merged nodes': digest.merged,
    'Unmerged nodes': digest.unmerged,
    'Merged weight': weightReply(digest.mergedWeight),
    'Unmerged weight': weightReply(digest.unmergedWeight),
    Observations: weightReply(digest.total),
    'Total compressions': digest.merges,
    'Memory usage': OVERHEAD_BYTES + capacity * CENTROID_BYTES,
  });
}
