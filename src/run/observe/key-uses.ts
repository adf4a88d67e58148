/**
 * How often each key is used, for OBJECT FREQ: a number from 0 to 255 as Redis keeps it with every key under an LFU policy.
 * It grows the more slowly the higher it is, and falls by one a minute.
 *
 * Here keys are on disk, so the numbers are kept in a sketch of fixed size: each key has a cell in every row, and the
 * lowest of them is its number. Keys that share cells may show too much, never too little.
 */

import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import { keyIndexes } from '../../commands/table.ts';
import { hashKey } from '../../engine/table/bloom-filter.ts';
import type { Env } from '../../env/env.ts';

const ROWS = 3;
const ROW_CELLS = 2 ** 18;
const MAX = 255;

/** Where a key begins. Up to here each use counts; above, one of (number − SURE) × FACTOR + 1. The defaults of Redis. */
const SURE = 5;
const FACTOR = 10;
const FALLS_EVERY_US = 60_000_000;

/** The clock is looked at once in so many uses. */
const USES_A_LOOK = 1_024;

/** Odd numbers that draw the cells of each row from one hash. */
const MIXERS = [0x9e3779b1, 0x85ebca77, 0xc2b2ae3d] as const;

export class KeyUses {
  private readonly env: Pick<Env, 'clock' | 'random'>;
  private readonly cells = new Uint8Array(ROWS * ROW_CELLS);
  private fellUs: number;
  private left = USES_A_LOOK;

  constructor(env: Pick<Env, 'clock' | 'random'>) {
    this.env = env;
    this.fellUs = env.clock.monotonicUs();
  }

  after(command: CommandRow, args: Args, database: number): void {
    // OBJECT and the like look at keys without using them.
    if (command.tellsMisses === false) return;
    for (const i of keyIndexes(command, args)) {
      this.add(hashKey(args.bytes, args.starts[i] as number, args.ends[i] as number) + database);
    }
    if (--this.left <= 0) this.fall();
  }

  /** 0 to 255. */
  of(database: number, key: Uint8Array): number {
    this.fall();
    return this.lowest(hashKey(key, 0, key.length) + database);
  }

  private add(hash: number): void {
    const number = this.lowest(hash);
    if (number === MAX) return;
    if (number > SURE && this.env.random.next() * ((number - SURE) * FACTOR + 1) >= 1) return;
    const next = number === 0 ? SURE : number + 1;
    for (let row = 0; row < ROWS; row++) {
      const at = cellOf(hash, row);
      if ((this.cells[at] as number) < next) this.cells[at] = next;
    }
  }

  private lowest(hash: number): number {
    let number = MAX;
    for (let row = 0; row < ROWS; row++) number = Math.min(number, this.cells[cellOf(hash, row)] as number);
    return number;
  }

  private fall(): void {
    this.left = USES_A_LOOK;
    const steps = Math.floor((this.env.clock.monotonicUs() - this.fellUs) / FALLS_EVERY_US);
    if (steps === 0) return;
    this.fellUs += steps * FALLS_EVERY_US;
    const { cells } = this;
    for (let i = 0; i < cells.length; i++) cells[i] = Math.max(0, (cells[i] as number) - steps);
  }
}

function cellOf(hash: number, row: number): number {
  const mixed = Math.imul(hash ^ (hash >>> 15), MIXERS[row] as number);
  return row * ROW_CELLS + ((mixed ^ (mixed >>> 13)) & (ROW_CELLS - 1));
}
