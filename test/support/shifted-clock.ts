/** The wall clock of real nodes, which a test can set wrong. */

import { renameSync, writeFileSync } from 'node:fs';

export class ShiftedClock {
  /** The flag of Node.js that makes a node and its shards use this clock. */
  readonly nodeFlag: string;
  private readonly file: string;

  constructor(file: string, offsetMs = 0) {
    this.file = file;
    this.nodeFlag = `--import=${new URL(`clock-shim.js?offset=${file}`, import.meta.url).href}`;
    this.set(offsetMs);
  }

  /** Within a tenth of a second, the clock is this far ahead of the right time. */
  set(offsetMs: number): void {
    writeFileSync(`${this.file}.new`, String(offsetMs));
    renameSync(`${this.file}.new`, this.file);
  }
}
