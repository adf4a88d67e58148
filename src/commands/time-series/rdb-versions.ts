/** The versions of the RDB encoding of RedisTimeSeries, by what each has introduced. */

export const SINCE = {
  /** Earlier series are uncompressed. */
  ENCODING: 1,
  /** Earlier versions list single samples, count CHUNK_SIZE in samples, and lack the newest sample and the source. */
  CHUNKS: 2,
  /** It also has a flag after the result of a rule. */
  DUPLICATE_POLICY: 3,
  OVERFLOW: 4,
  /** Earlier versions end the state of min, max and range with a string of one byte, which says whether it is empty. */
  ALIGNMENT: 6,
  IGNORE: 8,
  NAN: 9,
} as const;
