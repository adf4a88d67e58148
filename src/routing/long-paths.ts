/**
 * What becomes of a long command in a cluster (docs/design/long-writes.md).
 *
 * ```
 * on any usual path   a few of its slices are tried ─▶ they end: it runs in this tick
 *                                                   ─▶ they do not: IN_PARTS, and nothing has changed
 * in parts            its slices run, once all its keys are locked
 * ```
 *
 * A slow script, EXEC or FUNCTION LOAD leaves its path in the same way, so that it stops only the node of its client. So does
 * a command with very many arguments that has no slices.
 */

import { nextAtOnce } from '../commands/sliced.ts';
import { CellsAhead } from '../keyspace/cells/cells-ahead.ts';
import {
  CELLS_PER_SLICE,
  type LongChange,
  type Made,
  REWRITTEN_SHARE,
  type Slices,
} from '../keyspace/cells/long-change.ts';
import { LeavesPath, type LongCall, type LongHost } from '../keyspace/cells/long-host.ts';
import type { LongWrite } from '../keyspace/cells/long-write.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import { Miss } from '../keyspace/rows/miss.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { GivenRows } from '../keyspace/state/given-rows.ts';
import type { TimeLimit } from './time-limit.ts';

export class LongPaths implements LongHost<View> {
  /** Set for the run of a transaction in parts. */
  write: LongWrite | undefined = undefined;
  /** Whether a long read inside the script or EXEC may take one tick, since it delays only this node and takes no lock. */
  mayReadAtOnce = false;
  private readonly keyspace: Keyspace;
  private readonly given: GivenRows;
  private readonly limit: TimeLimit;

  constructor(keyspace: Keyspace, given: GivenRows, limit: TimeLimit) {
    this.limit = limit;
    this.keyspace = keyspace;
    this.given = given;
  }

  madeFor(view: View, row: Row): Made | undefined {
    return this.write?.madeFor(view, row);
  }

  take(view: View, change: LongChange, call: () => LongCall<View>): void {
    const { write, given } = this;
    if (write === undefined) {
      const isCertain = change.visits > view.mostInPlace(elementsOf(view));
      if (isCertain || this.isLong(view, change.make(CellsAhead.discarding(this.keyspace.store)))) this.leave();
    } else if (given.hasGuessed) {
      // The transaction locks the keys that it has guessed, and runs again.
      given.missed ??= new Set();
      throw new Miss(() => Promise.resolve());
    } else if (this.mayUpload()) write.take(view, change, call);
  }

  takeRead(view: View, slices: Slices<unknown>): void {
    if (this.isShared && elementsOf(view) > this.keyspace.mostAtOnce && this.isLong(view, slices)) this.leave();
  }

  takeUnsliced(): void {
    // In parts, an eventual write would need a majority.
    if (this.isShared && !this.given.isEventual) this.leave();
  }

  checkTime(nowUs: number): void {
    if (this.isShared && this.limit.isOver(nowUs)) this.leave();
  }

  /** Whether the run may be at another node than its client's, or beside the commands of other clients. */
  private get isShared(): boolean {
    return this.write === undefined && !this.mayReadAtOnce;
  }

  /**
   * Runs the slices for as long as a command may take. That grows with its collections, because the client's node may have to
   * fetch all of them. Beyond that share of them, the time counts too, because a slow or newly started node takes far longer for a slice.
   * Throws `Miss`.
   */
  private isLong(view: View, slices: Slices<unknown>): boolean {
    const elements = elementsOf(view);
    // Whether an eventual write needs a majority must not depend on the load.
    const untimed = this.given.isEventual ? Infinity : elements / REWRITTEN_SHARE;
    for (let visited = 0; visited < view.mostInPlace(elements); visited += CELLS_PER_SLICE) {
      if (visited > untimed && this.limit.isOver()) break;
      if (nextAtOnce(slices).done === true) return false;
    }
    slices.return(undefined);
    return true;
  }

  private leave(): void {
    // The client's node must know writes in parts. Only an upload needs the feature to be on.
    if (this.keyspace.features.isAvailable('string-pieces')) throw new LeavesPath();
  }

  /** Throws `Miss` while the cluster is switching on the feature that uploads need. */
  private mayUpload(): boolean {
    return this.keyspace.features.refusal('string-pieces') === undefined;
  }
}

function elementsOf(view: View): number {
  return view.commandRows().reduce((sum, { elements }) => sum + (elements?.count ?? 0), 0);
}
