/**
 * The rows of a coordinated command: states sent by owners, given to a view in place of the store.
 *
 * Invariant: a row that was not given is a `Miss`, never an absent row; a row given as `undefined` was never written.
 */

import { recurringText } from '../../util/recurring-text.ts';
import { CellElements } from '../cells/element-cells.ts';
import { type Head, headFlag, rowType } from '../rows/head.ts';
import type { RowName } from '../rows/row-name.ts';
import { deltaState } from './row-delta.ts';
import {
  decodeRowState,
  deletedRowState,
  encodeRowState,
  isDelta,
  isLiveState,
  modifiedOfState,
  newRowState,
  readRowState,
  type RowState,
} from './row-state.ts';
import { decodeSiblings, encodeSiblings } from '../versions/sibling-codec.ts';
import { EMPTY_ROW, type VersionVector, writeSibling } from '../versions/siblings.ts';
import { type Version, ZERO_VERSION } from '../versions/version.ts';
import { isNameOf } from '../rows/row-namer.ts';
import { Miss } from '../rows/miss.ts';
import type { RowSource } from '../rows/row-source.ts';
import type { View } from '../rows/view.ts';
import type { Row, RowMark } from '../rows/row.ts';

/** Beyond this many rows a map finds them. */
const LINEAR_ROWS = 8;

export class GivenRows implements RowSource {
  /** The first `count` are given: a lone one stays in its place until the next takes it. */
  private readonly names: RowName[] = [];
  private readonly states: (Uint8Array | undefined)[] = [];
  private count = 0;
  private places: Map<RowName, number> | undefined = undefined;
  /** Rows that were asked for but not given, when a `Miss` was thrown; several if the handler caught it and went on. */
  missed: Set<RowName> | undefined = undefined;
  /** What is assumed of rows that are not given; it may know nothing. */
  guess: ((row: RowName) => { readonly value: Uint8Array | undefined } | undefined) | undefined = undefined;
  /** Whether anything was assumed since `clear`. */
  hasGuessed = false;

  /** Forgets all rows. */
  clear(): void {
    // An emptied array loses its memory, and most commands need one place.
    if (this.count > 1) {
      this.names.length = 0;
      this.states.length = 0;
    }
    this.count = 0;
    this.places = undefined;
    this.missed = undefined;
    this.guess = undefined;
    this.hasGuessed = false;
  }

  give(row: RowName, state: Uint8Array | undefined): void {
    const at = this.count++;
    this.places?.set(row, at);
    this.names[at] = row;
    this.states[at] = state;
  }

  /** Throws `Miss`; the caller then looks at `missed`. */
  fill(head: Uint8Array, headLength: number, before: Head): void {
    const at = this.placeOf(head, headLength);
    const state = at < 0 ? this.guessed(recurringText(head, 0, headLength)) : this.states[at];
    if (state === undefined) return;
    readRowState(state, before);
  }

  /** Throws `Miss` if nothing is assumed of the row. */
  private guessed(row: RowName): Uint8Array | undefined {
    const guess = this.guess?.(row);
    if (guess === undefined) {
      (this.missed ??= new Set()).add(row);
      throw new Miss(() => Promise.reject(new Error('the command accessed a key that was not read for it')));
    }
    this.hasGuessed = true;
    this.give(row, guess.value);
    return guess.value;
  }

  /** What was given or assumed of the row. */
  stateOf(row: RowName): Uint8Array | undefined {
    const at = this.count > LINEAR_ROWS ? this.placesByName().get(row) : this.placeByName(row);
    return at === undefined ? undefined : this.states[at];
  }

  private placesByName(): Map<RowName, number> {
    this.places ??= new Map(this.names.map((name, at) => [name, at]));
    return this.places;
  }

  private placeByName(row: RowName): number | undefined {
    for (let i = this.count - 1; i >= 0; i--) if (this.names[i] === row) return i;
    return undefined;
  }

  private placeOf(head: Uint8Array, headLength: number): number {
    const { names, count } = this;
    if (count > LINEAR_ROWS) return this.placesByName().get(recurringText(head, 0, headLength)) ?? -1;
    for (let i = count - 1; i >= 0; i--) if (isNameOf(names[i] as RowName, head, headLength)) return i;
    return -1;
  }
}

/**
 * The state of a view's row after its staged changes; `before` itself when nothing was staged. `dot`: given if the
 * row's policy keeps siblings; a plain write then replaces all that are there.
 */
export function stateAfter(
  view: View,
  row: Row,
  before: Uint8Array | undefined,
  ballot: Version,
  dot?: Version,
): Uint8Array | undefined {
  if (!row.dirty) return before;
  if (!row.live) return before === undefined ? undefined : deletedRowState(ballot);
  const { type, expiresAtMs } = row;
  const modified = row.isSeen || before === undefined ? ballot : modifiedOfState(before);
  const parts = { type, expiresAtMs, modified };
  const { elements } = row;
  if (elements !== undefined && row.replaced) {
    if (isDelta(before) && elements.base instanceof CellElements) return deltaState(before, elements, parts);
    return stateOf(parts, elements.packed());
  }
  if (row.value === undefined) {
    // Only the deadline has changed.
    if (isDelta(before)) return encodeRowState({ ...decodeRowState(before), expiresAtMs, modified: ballot });
    const siblings = (row.before.flags & headFlag.SIBLINGS) !== 0;
    return stateOf({ siblings, ...parts }, view.stored(row));
  }
  if (row.siblings !== undefined) return stateOf({ siblings: true, ...parts }, encodeSiblings(row.siblings));
  if (dot === undefined || type !== rowType.STRING) return stateOf(parts, row.value);
  const seen = before === undefined ? [] : vectorOf(before);
  const sibling = { dot, value: row.value, expiresAtMs: 0 };
  return stateOf({ siblings: true, ...parts }, encodeSiblings(writeSibling(EMPTY_ROW, seen, sibling)));
}

function stateOf(parts: Omit<RowState, 'value'>, value: Uint8Array): Uint8Array {
  const bytes = newRowState(parts, value.length);
  bytes.set(value, bytes.length - value.length);
  return bytes;
}

/** The version vector of a row in this state. */
function vectorOf(state: Uint8Array): VersionVector {
  const { siblings, modified, value } = decodeRowState(state);
  return siblings === true ? decodeSiblings(value).vector : [modified];
}

/** The tombstone of a state whose deadline has passed: the modification version stays. */
export function tombstoneOf(state: Uint8Array): Uint8Array {
  return deletedRowState(decodeRowState(state).modified);
}

/** What WATCH remembers of a row in this state. */
export function markOfState(state: Uint8Array | undefined, nowMs: number): RowMark {
  if (state === undefined) return { live: false, stamp: 0, actor: 0 };
  const decoded = decodeRowState(state);
  return { live: isLiveState(decoded, nowMs), ...decoded.modified };
}

/** The version of the row's last change; zero if it was never written. */
export function modifiedOf(state: Uint8Array | undefined): Version {
  return state === undefined ? ZERO_VERSION : modifiedOfState(state);
}

/** Whether the row exists but is past its deadline. */
export function isPast(state: Uint8Array | undefined, nowMs: number): state is Uint8Array {
  if (state === undefined) return false;
  const { type, expiresAtMs } = decodeRowState(state);
  return type !== rowType.DELETED && expiresAtMs !== 0 && expiresAtMs <= nowMs;
}
