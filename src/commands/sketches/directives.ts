/** The defaults of Bloom and cuckoo filters: a part of the option table (`option-table.ts`), with the names of Redis 8. */

import { integer, type Option, OptionError, single, tolerant } from '../../config/option.ts';

export const MAX_CAPACITY = 2 ** 30;
export const MAX_EXPANSION = 32_768;
export const MAX_BUCKET_SIZE = 255;
export const MAX_ITERATIONS = 65_535;

/** A higher error rate is lowered to this one. */
export const MAX_ERROR_RATE = 0.25;

function whole(initial: number, min: number, max: number, summary: string): Option<number> {
  return tolerant(integer({ initial, min, max, summary }));
}

function errorRate(word: string): number {
  const rate = Number(word);
  if (!(rate > 0 && rate < 1)) throw new OptionError('argument must be between 0 and 1 exclusive');
  return Math.min(rate, MAX_ERROR_RATE);
}

export const filterOptions = {
  'bf-error-rate': tolerant(
    single({ initial: 0.01, parse: errorRate, format: String, summary: 'default error rate of a Bloom filter' }),
  ),
  'bf-initial-size': whole(100, 1, MAX_CAPACITY, 'default capacity of a Bloom filter'),
  'bf-expansion-factor': whole(2, 0, MAX_EXPANSION, 'default EXPANSION of a Bloom filter; 0: it does not grow'),
  'cf-initial-size': whole(1024, 2, MAX_CAPACITY, 'default capacity of a cuckoo filter'),
  'cf-bucket-size': whole(2, 1, MAX_BUCKET_SIZE, 'default BUCKETSIZE of a cuckoo filter'),
  'cf-max-iterations': whole(20, 1, MAX_ITERATIONS, 'default MAXITERATIONS of a cuckoo filter'),
  'cf-expansion-factor': whole(1, 0, MAX_EXPANSION, 'default EXPANSION of a cuckoo filter; 0: it does not grow'),
  'cf-max-expansions': whole(32, 1, 65_536, 'number of tables at which a cuckoo filter refuses additions'),
} as const;

export const filterOptionNames = Object.keys(filterOptions) as readonly (keyof typeof filterOptions)[];
