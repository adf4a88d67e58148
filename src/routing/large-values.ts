/**
 * Decides which requests and new values are too large for one message (docs/design/large-values.md). A write that has
 * either runs *in parts*: as a transaction at the client's node, which uploads its large values to their replicas.
 */

import { latin1 } from '../util/bytes.ts';
import type { Args } from '../commands/args.ts';
import type { CommandRow } from '../commands/command.ts';
import { ELEMENT_TOO_LARGE, IN_PARTS, TOO_LARGE } from '../commands/errors-cluster.ts';
import { ErrorReply, type Reply } from '../commands/reply.ts';
import { CellElements } from '../keyspace/cells/element-cells.ts';
import { REWRITTEN_SHARE } from '../keyspace/cells/long-change.ts';
import { PackedElements } from '../keyspace/cells/element-pack.ts';
import type { Features } from '../keyspace/rows/features.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import { rowType } from '../keyspace/rows/head.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { GivenRows } from '../keyspace/state/given-rows.ts';
import type { GivenView } from '../keyspace/state/given-view.ts';
import { wholeLength } from '../keyspace/state/row-delta.ts';
import { changeBytes } from '../keyspace/state/row-upload.ts';
import { isDelta, MAX_STATE_BYTES } from '../keyspace/state/row-state.ts';

/**
 * A new value is uploaded in parts if it is more than this many times `cluster-copy-threshold`. A smaller value is
 * faster to send in one message.
 */
const VALUE_FACTOR = 4;

/**
 * A change to a small share of a large value is uploaded in parts if it is more than this many times `cluster-copy-threshold`.
 * This is higher than `VALUE_FACTOR`, because the upload rewrites the unchanged elements too.
 */
const CHANGE_FACTOR = 32;

/** The most bytes of elements in one message. The remaining 64 KiB of a state are reserved for its other fields. */
const MOST_BYTES = MAX_STATE_BYTES - 64 * 1024;

/**
 * A write of up to this many bytes is never sent in parts, so most writes need not look up the configured threshold.
 */
const SMALL_BYTES = 1024;

/** A handler decides by its elements whether it is long, and stages up to this many cells for each. */
const STAGED_FACTOR = 3;

/** Another node would take too long even to decode a request with this many times `Keyspace.mostAtOnce` arguments. */
const WORDS_FACTOR = 10;

const NO_ROWS: readonly Row[] = [];

interface Call {
  readonly command: Pick<CommandRow, 'access'>;
  readonly args: Args;
}

/** A written row, and how many bytes its new state would take in a message. */
interface Sized {
  readonly row: Row;
  readonly bytes: number;
  /** Whether the new state is a delta, and an upload would have to rewrite far more. */
  readonly isSmallShare: boolean;
}

/**
 * Whether the reply says that a write was too large for one message. Such a write had no effect, and must run again as
 * a transaction that uploads its values in parts.
 */
export function asksForParts(reply: Reply | undefined): boolean {
  return reply instanceof ErrorReply && reply.message === IN_PARTS;
}

export class LargeValues {
  private readonly keyspace: Pick<Keyspace, 'features' | 'mostAtOnce'>;
  private readonly features: Features;
  private readonly threshold: () => number;
  /** Why the cluster could not switch on the feature `string-pieces`, which uploads need, when a write last asked. */
  private whyOff: string | undefined = undefined;

  /** `threshold` returns the value of `cluster-copy-threshold`. */
  constructor(keyspace: LargeValues['keyspace'], threshold: () => number) {
    this.keyspace = keyspace;
    this.features = keyspace.features;
    this.threshold = threshold;
  }

  /** Whether all members can send and receive values in parts. */
  get isOn(): boolean {
    return this.features.isOn('string-pieces');
  }

  /**
   * Whether the commands' arguments are so large that this node should run them itself and upload the values in parts.
   * Forwarding such arguments to another node would be wasted work, or would fail.
   */
  isLargeRequest(calls: readonly Call[]): boolean {
    let total = 0;
    let words = 0;
    for (const { command, args } of calls) {
      words += args.count;
      const bytes = args.byteLength;
      if (command.access === 'overwrite' && this.exceeds(bytes, VALUE_FACTOR) && this.isOn) return true;
      total += bytes;
    }
    if (total > MOST_BYTES) return true;
    return (this.exceeds(total, CHANGE_FACTOR) || words > WORDS_FACTOR * this.keyspace.mostAtOnce) && this.isOn;
  }

  /**
   * Whether the state is a string so long that a write which replies with it, such as GETDEL, should run in parts,
   * where the reply is streamed. `avoids` limits this to strings that no message could hold.
   */
  isLongString(state: Uint8Array | undefined, avoids: boolean): boolean {
    if (state === undefined || !isDelta(state) || state[1] !== rowType.PIECED_STRING || !this.isOn) return false;
    const bytes = wholeLength(state);
    return avoids ? bytes > MOST_BYTES : this.exceeds(bytes, CHANGE_FACTOR);
  }

  /**
   * Returns the rows whose new values must be uploaded in parts, or an error if that is not possible. If `avoids` is
   * set, nothing is uploaded as long as the write fits into one message. Throws `Miss` while the cluster is switching
   * on the feature that uploads need (`string-pieces`).
   */
  toUpload(view: GivenView, given: GivenRows, avoids = false): readonly Row[] | ErrorReply {
    let total = 0;
    let hasLong = false;
    for (let i = 0; i < view.rowCount; i++) {
      total += bytesOf(view, given, view.rows[i] as Row);
      hasLong ||= isLong(view, view.rows[i] as Row);
    }
    hasLong &&= !avoids && this.features.refusal('string-pieces') === undefined;
    if (!hasLong && total <= MOST_BYTES && (avoids || !this.exceeds(total, VALUE_FACTOR) || !this.isOn)) return NO_ROWS;
    if (!this.isOn) {
      // An upload needs a transaction, which the caller wants to avoid. So if the write may still fit into one message,
      // do not wait for the cluster to switch uploads on.
      if (avoids && total <= MAX_STATE_BYTES) return NO_ROWS;
      this.whyOff = this.features.refusal('string-pieces');
      // `total` is only an upper bound. Refuse the write here only if that bound is far above the limit. Otherwise the
      // caller builds the new states, and checks their real size.
      return total > 4 * MAX_STATE_BYTES ? this.tooLarge() : NO_ROWS;
    }
    const sized = view
      .staged()
      .filter(({ elements, replaced }) => elements !== undefined && replaced)
      .map((row): Sized => {
        const bytes = bytesOf(view, given, row);
        return { row, bytes, isSmallShare: isChange(view, row) && bytes * REWRITTEN_SHARE < storedBytes(given, row) };
      });
    const rows: Row[] = [];
    for (const each of sized.sort((a, b) => b.bytes - a.bytes)) {
      const isLarge =
        isLong(view, each.row) || this.exceeds(each.bytes, each.isSmallShare ? CHANGE_FACTOR : VALUE_FACTOR);
      if (total <= MOST_BYTES && !isLarge) continue;
      if (each.bytes > MOST_BYTES && hasHugeElement(each.row)) return new ErrorReply(ELEMENT_TOO_LARGE);
      rows.push(each.row);
      total -= each.bytes;
    }
    return total > MAX_STATE_BYTES ? this.tooLarge() : rows;
  }

  /** Returns the error for a write that fits no message and cannot be uploaded. It begins with TOO_LARGE. */
  tooLarge(): ErrorReply {
    const { whyOff } = this;
    return new ErrorReply(
      this.isOn || whyOff === undefined ? TOO_LARGE : `${TOO_LARGE} (larger values are not possible yet: ${whyOff})`,
    );
  }

  private exceeds(bytes: number, factor: number): boolean {
    return bytes > SMALL_BYTES && bytes > Math.min(MOST_BYTES, factor * this.threshold());
  }
}

/** Whether the replicas cannot store the row's new value in one tick, however few bytes it has. */
function isLong(view: GivenView, row: Row): boolean {
  const { elements } = row;
  if (elements === undefined || !row.replaced || row.link !== undefined) return false;
  if (view.cellsAheadOf(row) !== undefined) return true;
  const { staged, count } = elements;
  if (view.sourceOf(row) !== undefined && count > view.keyspace.mostAtOnce && !row.isInPieces) return true;
  return staged.length > STAGED_FACTOR * view.mostInPlace(count);
}

function isChange(view: GivenView, row: Row): boolean {
  return row.elements?.base instanceof CellElements && view.sourceOf(row) === undefined;
}

/** Returns an upper bound of the bytes that the value in the row's new state takes, without building that state. */
function bytesOf(view: GivenView, given: GivenRows, row: Row): number {
  const { elements, before } = row;
  if (!row.replaced || view.cellsAheadOf(row) !== undefined) return 0;
  if (elements === undefined) return row.value?.length ?? 0;
  const changed = changeBytes(elements);
  const source = view.sourceOf(row);
  if (source !== undefined) return changed + storedBytes(given, source);
  const isPacked = elements.base instanceof PackedElements && elements.base !== PackedElements.NONE;
  return isPacked ? changed + before.valueEnd - before.valueStart : changed;
}

function storedBytes(given: GivenRows, { head, headLength }: Row): number {
  const state = given.stateOf(latin1(head, 0, headLength));
  return state === undefined ? 0 : wholeLength(state);
}

function hasHugeElement({ elements }: Row): boolean {
  return elements?.staged.some(({ key, value }) => key.length + (value?.length ?? 0) > MOST_BYTES) === true;
}
