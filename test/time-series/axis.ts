/** Maps the small times of the model to any part of the range of timestamps. */

export const HIGHEST = 2n ** 63n - 1n;

export class Axis {
  readonly name: string;
  /** The lowest and the highest timestamp, as times of the model. */
  readonly limits: { readonly lowest: number; readonly highest: number };
  private readonly origin: bigint;
  private readonly unit: bigint;

  constructor(name: string, origin: bigint, unit = 1n) {
    this.name = name;
    this.origin = origin;
    this.unit = unit;
    this.limits = { lowest: Number(-origin / unit), highest: Number((HIGHEST - origin) / unit) };
  }

  readonly cap = (time: number): number => Math.min(time, this.limits.highest);

  /** Returns the timestamp as a reply has it. The end of the last bucket is reported as the highest one. */
  readonly reply = (time: number): number | bigint => {
    const exact = this.origin + BigInt(time) * this.unit;
    if (exact > HIGHEST) return HIGHEST;
    return exact < 2n ** 53n ? Number(exact) : exact;
  };

  readonly word = (time: number): string => String(this.reply(time));

  duration(length: number): string {
    return String(BigInt(length) * this.unit);
  }
}

export const FROM_ZERO = new Axis('from 0', 0n);
export const ACROSS_SAFE = new Axis('across 2^53', 2n ** 53n - 200n);

export const AXES = [
  FROM_ZERO,
  ACROSS_SAFE,
  new Axis('in nanoseconds', 1_700_000_000_000_000_001n, 1_000_000_007n),
  new Axis('up to 2^63 - 1', HIGHEST - 700n),
  new Axis('with intervals and buckets above 2^53', 0n, 2n ** 51n - 1n),
];
