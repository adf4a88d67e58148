/**
 * The fields of a hash as commands see them, without expired ones (keyspace/rows/field-deadlines.ts). As long as no deadline
 * has passed that costs one comparison per command.
 */

import { type Bytes, copyOf, EMPTY } from '../../util/bytes.ts';
import {
  DEADLINE,
  earliestDeadline,
  fieldDeadline,
  removeDueFields,
  setFieldDeadline,
} from '../../keyspace/rows/field-deadlines.ts';
import { type Elements, ELEMENT } from '../../keyspace/cells/elements.ts';
import type { ElementSteps, TagRange } from '../../keyspace/cells/element-steps.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { readStamp } from '../../keyspace/rows/row-key.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import { typedRowAt } from './collection-row.ts';
import type { Walkable } from './collection-steps.ts';
import { recurringKey } from './member-key.ts';

/** Expired fields that a command removes before it changes the hash; the sweeper removes the rest. */
const REMOVED_FIRST = 100;

export class HashFields implements Walkable {
  readonly elements: Elements;
  private readonly nowMs: number;
  /** Whether any field may have expired. */
  private someDue: boolean;
  private readonly row: Row | undefined;

  /** `row` learns which fields change, for its keyspace events. */
  constructor(elements: Elements, nowMs: number, row?: Row) {
    this.row = row;
    // While events are off nothing takes the list, and it would grow with each command of a script.
    if (row !== undefined) row.affectedFields = undefined;
    this.elements = elements;
    this.nowMs = nowMs;
    this.someDue = isPast(earliestDeadline(elements.meta), nowMs);
  }

  /** Number of fields, including expired ones that were not removed yet: the reply of HLEN, as in Redis. */
  get count(): number {
    return this.elements.count;
  }

  /** Removes expired fields. Throws `Miss`. */
  sweep(): void {
    if (!this.someDue) return;
    const removed = removeDueFields(this.elements, this.nowMs, REMOVED_FIRST);
    this.someDue = isPast(earliestDeadline(this.elements.meta), this.nowMs);
    if (this.row !== undefined && removed.length > 0) this.row.lostFields = removed;
  }

  /** The value; valid until the tick ends. Throws `Miss`. */
  get(key: Uint8Array): Uint8Array | undefined {
    const value = this.elements.get(ELEMENT, key);
    return value !== undefined && this.someDue && this.isDue(key) ? undefined : value;
  }

  /** Sets a field and removes its deadline. Returns true if the field is new. Throws `Miss`. */
  set(key: Uint8Array, value: Uint8Array): boolean {
    const { elements } = this;
    if (elements.meta.length === 0) return elements.set(ELEMENT, key, value);
    const wasDue = this.someDue && this.isDue(key);
    setFieldDeadline(elements, key, 0);
    return elements.set(ELEMENT, key, value) || wasDue;
  }

  /** Like `set`, but an existing field keeps its deadline. */
  change(key: Uint8Array, value: Uint8Array): void {
    if (this.someDue && this.isDue(key)) this.set(key, value);
    else this.elements.set(ELEMENT, key, value);
  }

  /** Deletes a field. Returns true if it existed. Throws `Miss`. */
  delete(key: Uint8Array): boolean {
    const { elements } = this;
    const wasDue = this.someDue && this.isDue(key);
    setFieldDeadline(elements, key, 0);
    const existed = elements.delete(ELEMENT, key) && !wasDue;
    if (existed) this.affect(key);
    return existed;
  }

  /** Deadline of an existing field, in ms since 1970; 0: it has none. Throws `Miss`. */
  deadline(key: Uint8Array): number {
    return this.elements.meta.length === 0 ? 0 : fieldDeadline(this.elements, key);
  }

  /** Sets the deadline of an existing field; 0: none. Throws `Miss`. */
  setDeadline(key: Uint8Array, deadlineMs: number): void {
    const { elements } = this;
    if (setFieldDeadline(elements, key, deadlineMs) || deadlineMs !== 0) this.affect(key);
    // As in Redis, setting the same deadline again counts as a write, for WATCH and keyspace events.
    if (deadlineMs !== 0) elements.meta = copyOf(elements.meta);
  }

  /** A walk over the fields by their keys (member-key.ts). Must be closed. */
  walk(range: TagRange): ElementSteps {
    const fields = this.elements.walk(ELEMENT, range);
    return this.someDue ? new LiveSteps(fields, this.elements.walk(DEADLINE, range), this.nowMs) : fields;
  }

  private affect(key: Uint8Array): void {
    if (this.row !== undefined) (this.row.affectedFields ??= []).push(key);
  }

  private isDue(key: Uint8Array): boolean {
    return isPast(fieldDeadline(this.elements, key), this.nowMs);
  }
}

function isPast(deadlineMs: number, nowMs: number): boolean {
  return deadlineMs !== 0 && deadlineMs <= nowMs;
}

/** Walks over the fields and over their deadlines side by side, and skips expired fields. Forwards only. */
class LiveSteps implements ElementSteps {
  private readonly fields: ElementSteps;
  private readonly deadlines: ElementSteps;
  private readonly nowMs: number;
  /** The next field was read but not checked yet. */
  private ahead = false;
  /** The next deadline was read, but belongs to a later field. */
  private held = false;
  private ended = false;
  key: Uint8Array = EMPTY;
  value: Uint8Array = EMPTY;

  constructor(fields: ElementSteps, deadlines: ElementSteps, nowMs: number) {
    this.fields = fields;
    this.deadlines = deadlines;
    this.nowMs = nowMs;
  }

  next(): boolean {
    const { fields } = this;
    for (;;) {
      if (!this.ahead) {
        if (!fields.next()) return false;
        this.ahead = true;
      }
      const deadline = this.deadlineOf(fields.key);
      this.ahead = false;
      if (isPast(deadline, this.nowMs)) continue;
      this.key = fields.key;
      this.value = fields.value;
      return true;
    }
  }

  close(): void {
    this.fields.close();
    this.deadlines.close();
  }

  /** Throws `Miss`; may then be called again. */
  private deadlineOf(field: Uint8Array): number {
    const { deadlines } = this;
    if (!this.held && !this.ended) {
      this.held = deadlines.next();
      this.ended = !this.held;
    }
    // Every deadline belongs to an existing field, so the walk over the fields will reach it.
    if (!this.held || Buffer.compare(deadlines.key, field) !== 0) return 0;
    this.held = false;
    return readStamp(deadlines.value, 0);
  }
}

/** The element key of the field in argument i: no view of the arguments, but perhaps shared with other commands. */
export function fieldKeyAt(args: Args, i: number): Bytes {
  return recurringKey(args.bytes, args.starts[i] as number, args.ends[i] as number);
}

/**
 * The fields of the hash in argument 1, for reading. Returns undefined if the key does not exist. Throws `Miss`,
 * `CommandError`.
 */
export function fieldsAt(view: View, args: Args): HashFields | undefined {
  const row = typedRowAt(view, args, 1, rowType.HASH);
  return row.live ? new HashFields(view.elements(row), view.expiryMs) : undefined;
}

/** Like `fieldsAt`, for a reader that takes more than one tick. */
export function lastingFieldsAt(view: View, args: Args): HashFields | undefined {
  const row = typedRowAt(view, args, 1, rowType.HASH);
  return row.live ? new HashFields(view.lastingElements(row), view.expiryMs) : undefined;
}

/** The fields of an existing hash, for changes. Throws `Miss`. */
export function fieldsOf(view: View, row: Row): HashFields {
  const fields = new HashFields(view.elements(row), view.expiryMs, row);
  fields.sweep();
  return fields;
}

/**
 * The fields of the hash in argument 1, for changes; a missing key becomes an empty hash, which the caller must fill.
 */
export function fieldsToFill(view: View, args: Args): HashFields {
  const row = typedRowAt(view, args, 1, rowType.HASH);
  return row.live ? fieldsOf(view, row) : new HashFields(view.create(row, rowType.HASH), view.expiryMs, row);
}
