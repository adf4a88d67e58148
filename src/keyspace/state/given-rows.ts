/**
 * The rows of a command in a cluster. A view reads these states, which came from replicas, instead of the store.
 *
 * Invariant: a row that was not given is a `Miss`, never an absent row. A row given as `undefined` was never written.
 */

import { recurringText } from '../../util/recurring-text.ts';
import { CellElements } from '../cells/element-cells.ts';
import { type Head, headFlag, isLinkedType, rowType } from '../rows/head.ts';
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
import { stateOfSiblings, tombstoneAfter } from './sibling-state.ts';
import { decodeSiblings } from '../versions/sibling-codec.ts';
import { EMPTY_ROW, NO_CONTEXT, type SiblingRow, withoutValues, writeSibling } from '../versions/siblings.ts';
import { type Version, ZERO_VERSION } from '../versions/version.ts';
import { isNameOf } from '../rows/row-namer.ts';
import { Miss } from '../rows/miss.ts';
import type { GivenCells, RowSource } from '../rows/row-source.ts';
import type { View } from '../rows/view.ts';
import type { Row, RowMark } from '../rows/row.ts';
import { type RowPolicies, NO_ROW_POLICIES } from './row-policies.ts';

/** With more rows than this, they are found through a map. */
const LINEAR_ROWS = 8;

export class GivenRows implements RowSource {
  isEventual = false;
  /** Only the first `count` entries are valid. A single leftover entry stays in the array until it is overwritten. */
  private readonly names: RowName[] = [];
  private readonly states: (Uint8Array | undefined)[] = [];
  private count = 0;
  private places: Map<RowName, number> | undefined = undefined;
  /** Rows that were asked for but not given, when a `Miss` was thrown; several if the handler caught it and went on. */
  missed: Set<RowName> | undefined = undefined;
  /** Supplies a guessed state for a row that was not given, or undefined if it has no guess. */
  guess: ((row: RowName) => { readonly value: Uint8Array | undefined } | undefined) | undefined = undefined;
  /** Whether any guess was used since `clear`. */
  hasGuessed = false;
  cells: GivenCells | undefined = undefined;
  private readonly policies: RowPolicies;

  constructor(policies = NO_ROW_POLICIES) {
    this.policies = policies;
  }

  clear(): void {
    // An emptied array loses its memory, and most commands need just one entry.
    if (this.count > 1) {
      this.names.length = 0;
      this.states.length = 0;
    }
    this.count = 0;
    this.places = undefined;
    this.missed = undefined;
    this.guess = undefined;
    this.cells = undefined;
    this.hasGuessed = false;
    this.isEventual = false;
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

  keepsSiblings(head: Uint8Array, headLength: number): boolean {
    return this.policies.shapesWrites && this.policies.keepsSiblings(recurringText(head, 0, headLength));
  }

  /** Throws `Miss` if there is no guess for the row. */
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

  /** Returns the state that was given or guessed for the row. */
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
 * Returns the state of a view's row after its staged changes, or `before` itself if nothing was staged. `dot` is given
 * if the row's policy keeps siblings. A plain write then replaces all existing siblings.
 */
export function stateAfter(
  view: View,
  row: Row,
  before: Uint8Array | undefined,
  ballot: Version,
  dot?: Version,
): Uint8Array | undefined {
  if (!row.dirty) return before;
  if (!row.live && row.siblings?.takesMerges === true) return stateOfSiblings(withoutValues(row.siblings), ballot);
  const { storedType: type, expiresAtMs } = row;
  // A key that was created and deleted again leaves a tombstone too, or WATCH would miss it.
  if (type === rowType.DELETED) return before === undefined ? deletedRowState(ballot) : tombstoneAfter(before, ballot);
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
  if (row.siblings !== undefined) return stateOfSiblings(row.siblings, modified, expiresAtMs);
  if (dot === undefined || type !== rowType.STRING) return stateOf(parts, row.value);
  const seen = before === undefined ? EMPTY_ROW : seenIn(before);
  const sibling = { dot, value: row.value, expiresAtMs: 0 };
  return stateOfSiblings(writeSibling(seen, NO_CONTEXT, sibling), modified, expiresAtMs);
}

function stateOf(parts: Omit<RowState, 'value'>, value: Uint8Array): Uint8Array {
  const bytes = newRowState(parts, value.length);
  bytes.set(value, bytes.length - value.length);
  return bytes;
}

/** Returns the causal context of a row in this state, as a sibling set without values. */
function seenIn(state: Uint8Array): SiblingRow {
  const { siblings, modified, value } = decodeRowState(state);
  return siblings === true ? { ...decodeSiblings(value), values: [] } : { ...EMPTY_ROW, vector: [modified] };
}

/**
 * Returns the tombstone of an expired state. It keeps the modification version. A linked row also keeps its elements,
 * because another centre may have extended its deadline in time.
 */
export function tombstoneOf(state: Uint8Array): Uint8Array {
  if (isLinkedType(state[1] as number))
    return encodeRowState({ ...decodeRowState(state), type: rowType.LINKED_ABSENT, expiresAtMs: 0 });
  return tombstoneAfter(state, modifiedOfState(state));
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
