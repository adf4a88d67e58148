/** Turns a tree into JSON text, with numbers spelled as RedisJSON spells them. */

import {
  cost,
  MAX_DEPTH,
  MAX_DOCUMENT_BYTES,
  MAX_OUTPUT_LENGTH,
  MAX_VALUES,
  OUTPUT_TOO_LONG,
  TOO_DEEP,
  TOO_LONG,
  TOO_MANY_VALUES,
} from './limits.ts';
import { isArray, type Json, type JsonArray, JsonError, type JsonObject } from './value.ts';
import { budget } from '../util/budget.ts';

/** The white space of JSON.GET. */
export interface Layout {
  /** Written once per level at the start of each line. */
  readonly indent: string;
  /** Written before each member of an array or object, and after the last. */
  readonly newline: string;
  /** Written between a key and its value. */
  readonly space: string;
}

export const COMPACT: Layout = { indent: '', newline: '', space: '' };

interface Bounds {
  readonly depth: number;
  readonly values: number;
  readonly length: number;
  readonly tooLong: string;
}

const DOCUMENT: Bounds = { depth: MAX_DEPTH, values: MAX_VALUES, length: MAX_DOCUMENT_BYTES, tooLong: TOO_LONG };
const OUTPUT: Bounds = { depth: Infinity, values: Infinity, length: MAX_OUTPUT_LENGTH, tooLong: OUTPUT_TOO_LONG };

/** Returns the text of a value for a reply. Throws `JsonError` if it is too long. */
export function serializeJson(value: Json, layout = COMPACT): string {
  return new Writer(layout, OUTPUT).text(value, 0);
}

/** Returns a document as it is stored: compact text in UTF-8. Throws `JsonError` if it exceeds a limit. */
export function encodeDocument(document: Json): Uint8Array {
  const bytes = Buffer.from(new Writer(COMPACT, DOCUMENT).text(document, 0));
  if (bytes.length > MAX_DOCUMENT_BYTES) throw new JsonError(TOO_LONG);
  return bytes;
}

/** The shortest text that parses to the same double, and never looks like an integer: `1.0`, `0.00001`, `1e-6`, `1e16`. */
export function floatText(value: number): string {
  if (value === 0) return Object.is(value, -0) ? '-0.0' : '0.0';
  const magnitude = Math.abs(value);
  if (magnitude < 1e-5 || magnitude >= 1e16) return value.toExponential().replace('e+', 'e');
  return Number.isInteger(value) ? `${value}.0` : String(value);
}

const RESERVED_AT_ONCE = 1024 * 1024;

function quoted(text: string): string {
  budget.spend(cost.WRITTEN_VALUE + text.length);
  budget.allocate(4 * text.length);
  return JSON.stringify(text);
}

class Writer {
  private readonly layout: Layout;
  private readonly bounds: Bounds;
  private values = 0;
  private length = 0;
  /** The length up to which the heap is known to have room. */
  private reserved = RESERVED_AT_ONCE;

  constructor(layout: Layout, bounds: Bounds) {
    this.layout = layout;
    this.bounds = bounds;
  }

  /** `depth` is the number of arrays and objects around the value. */
  text(value: Json, depth: number): string {
    if (++this.values > this.bounds.values) throw new JsonError(TOO_MANY_VALUES);
    budget.spend(typeof value === 'number' ? 3 * cost.WRITTEN_VALUE : cost.WRITTEN_VALUE);
    if (typeof value === 'string') return this.counted(quoted(value));
    if (typeof value === 'number') return this.counted(floatText(value));
    if (typeof value !== 'object' || value === null) return this.counted(String(value));
    if (depth >= this.bounds.depth) throw new JsonError(TOO_DEEP);
    return isArray(value) ? this.array(value, depth) : this.object(value, depth);
  }

  private array(items: JsonArray, depth: number): string {
    if (items.length === 0) return this.counted('[]');
    const line = this.lineStart(depth + 1, items.length);
    const texts = items.map((item) => this.text(item, depth + 1));
    const joined = texts.join(`,${line}`);
    // Each level copies the text of the levels below it.
    budget.spend(joined.length >> 1);
    return `[${line}${joined}${this.lineStart(depth, 1)}]`;
  }

  private object(members: JsonObject, depth: number): string {
    if (members.size === 0) return this.counted('{}');
    const line = this.lineStart(depth + 1, members.size);
    let text = '';
    for (const [key, member] of members) {
      const name = this.counted(`${quoted(key)}:${this.layout.space}`);
      text += `${text === '' ? '{' : ','}${line}${name}${this.text(member, depth + 1)}`;
    }
    return `${text}${this.lineStart(depth, 1)}}`;
  }

  /** Returns the white space before a line. Counts it `times` times, each with one comma or bracket. */
  private lineStart(depth: number, times: number): string {
    const { indent, newline } = this.layout;
    this.count(times * (1 + newline.length + depth * indent.length));
    return indent === '' ? newline : newline + indent.repeat(depth);
  }

  private counted(text: string): string {
    this.count(text.length);
    return text;
  }

  private count(length: number): void {
    this.length += length;
    if (this.length > this.bounds.length) throw new JsonError(this.bounds.tooLong);
    budget.spend(length * cost.WRITTEN_CHARACTER);
    if (this.length <= this.reserved) return;
    this.reserved = this.length + RESERVED_AT_ONCE;
    // In the end the parts are copied into one string, which may have two bytes for each character.
    budget.allocate(2 * this.reserved);
  }
}
