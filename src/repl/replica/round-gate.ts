/**
 * Lets batches that only read pause a lease between two rounds (docs/design/reads.md). It does no I/O.
 *
 * Invariants:
 * - Readers and rounds alternate: once a round waits, new readers queue behind it.
 * - A reader waits only for older ones, so it joins the holders if one of them is younger.
 */

import { compareVersions, type Version } from '../../keyspace/versions/version.ts';

interface Reader {
  readonly id: Version;
}

export interface RoundGateDeps {
  isInRound(): boolean;
  /** Starts the round that has waited, unless that is no longer possible or needed. */
  resume(): void;
  atTickEnd(run: () => void): void;
}

export class RoundGate {
  private readonly deps: RoundGateDeps;
  private readonly holders = new Set<Reader>();
  private readonly waiting = new Map<Reader, () => void>();
  private isWanted = false;

  constructor(deps: RoundGateDeps) {
    this.deps = deps;
  }

  /** Returns true if the reader holds the gate. Otherwise `granted` is called when it does. */
  hold(reader: Reader, granted: () => void): boolean {
    const { holders } = this;
    const mayJoin = !this.isWanted || [...holders].some(({ id }) => compareVersions(id, reader.id) >= 0);
    if (mayJoin && !this.deps.isInRound()) holders.add(reader);
    else this.waiting.set(reader, granted);
    return holders.has(reader);
  }

  release(reader: Reader): void {
    this.waiting.delete(reader);
    if (!this.holders.delete(reader) || this.holders.size > 0 || !this.isWanted) return;
    this.isWanted = false;
    this.deps.resume();
    if (!this.deps.isInRound()) this.admitWaiting();
  }

  /** Whether a round may start. If not, it is resumed when the readers have left. */
  admitsRound(): boolean {
    this.isWanted = this.holders.size > 0;
    return !this.isWanted;
  }

  /** To be called when a round or the lease has ended. */
  admitWaiting(): void {
    if (this.waiting.size === 0) return;
    for (const [reader, granted] of this.waiting) {
      this.holders.add(reader);
      this.deps.atTickEnd(granted);
    }
    this.waiting.clear();
  }
}
