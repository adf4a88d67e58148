/**
 * Lua patterns. The matcher tries the longest repetition first and goes back step by step, so a pattern can take very
 * long on a long text: it uses up fuel (run-state.ts), and ends with the script.
 *
 * A pattern is read once. As in Lua, a part that is malformed is an error only when the matcher gets there.
 */

import { fail } from './operators.ts';
import { run } from './run-state.ts';
import type { LuaValue } from './values.ts';

const MAX_CAPTURES = 32;

/** Patterns that are kept; a script has a few. */
const MAX_PATTERNS = 1000;

/** Lengths of captures that are not text. */
const OPEN = -1;
const PLACE = -2;

const CLASSES: Readonly<Record<string, RegExp>> = {
  a: /[A-Za-z]/,
  c: /[^ -~\x80-\xff]/,
  d: /[0-9]/,
  l: /[a-z]/,
  p: /[!-/:-@[-`{-~]/,
  s: /[\t-\r ]/,
  u: /[A-Z]/,
  w: /[0-9A-Za-z]/,
  x: /[0-9A-Fa-f]/,
  z: /\0/,
};

/** Which of the 256 bytes are members. */
type ByteSet = Uint8Array;

function setOf(holds: (code: number) => boolean): ByteSet {
  return Uint8Array.from({ length: 256 }, (_, code) => Number(holds(code)));
}

const ANY: ByteSet = setOf(() => true);

const singles: readonly ByteSet[] = Array.from({ length: 256 }, (_, code) =>
  new Uint8Array(256).fill(1, code, code + 1),
);

/** For each character after a `%` the bytes that it stands for. */
const classes: readonly ByteSet[] = singles.map((single, code) => {
  const letter = String.fromCharCode(code);
  const lower = letter.toLowerCase();
  const matches = code < 128 ? CLASSES[lower] : undefined;
  if (matches === undefined) return single;
  return setOf((each) => matches.test(String.fromCharCode(each)) === (letter === lower));
});

/** What a part of a pattern does. Numbers, since the matcher goes by them at each step. */
const kind = {
  ONE: 0,
  LONGEST: 1,
  SHORTEST: 2,
  OPTIONAL: 3,
  OPEN: 4,
  CLOSE: 5,
  END: 6,
  BALANCE: 7,
  FRONTIER: 8,
  AGAIN: 9,
  BAD: 10,
} as const;

type Kind = (typeof kind)[keyof typeof kind];

interface Part {
  readonly kind: Kind;
  readonly set: ByteSet;
  /** The fewest repetitions; the bytes of `%b`; the number of a capture. */
  readonly a: number;
  readonly b: number;
  readonly message: string;
}

function part(does: Kind, set: ByteSet = ANY, a = 0, b = 0, message = ''): Part {
  return { kind: does, set, a, b, message };
}

const known = new Map<string, readonly Part[]>();

function partsOf(pattern: string): readonly Part[] {
  let parts = known.get(pattern);
  if (parts === undefined) {
    if (known.size >= MAX_PATTERNS) known.clear();
    parts = new PatternReader(pattern).read();
    known.set(pattern, parts);
  }
  return parts;
}

class PatternReader {
  private readonly text: string;
  private at = 0;

  constructor(pattern: string) {
    this.text = pattern;
  }

  read(): readonly Part[] {
    const parts: Part[] = [];
    while (this.at < this.text.length) {
      const next = this.next();
      parts.push(next);
      if (next.kind === kind.BAD) break;
    }
    return parts;
  }

  private next(): Part {
    const { text, at } = this;
    const char = text[at];
    if (char === '(') {
      const isPlace = text[at + 1] === ')';
      this.at += isPlace ? 2 : 1;
      return part(kind.OPEN, ANY, isPlace ? PLACE : OPEN);
    }
    if (char === ')' || (char === '$' && at + 1 === text.length)) {
      this.at++;
      return part(char === ')' ? kind.CLOSE : kind.END);
    }
    const second = char === '%' ? text[at + 1] : undefined;
    if (second === 'b') {
      this.at += 4;
      if (this.at > text.length) return bad('unbalanced pattern');
      return part(kind.BALANCE, ANY, text.charCodeAt(at + 2), text.charCodeAt(at + 3));
    }
    if (second === 'f') {
      this.at += 2;
      if (text[this.at] !== '[') return bad("missing '[' after '%f' in pattern");
      const set = this.one();
      return typeof set === 'string' ? bad(set) : part(kind.FRONTIER, set);
    }
    if (second !== undefined && second >= '0' && second <= '9') {
      this.at += 2;
      return part(kind.AGAIN, ANY, Number(second));
    }
    const set = this.one();
    return typeof set === 'string' ? bad(set) : this.repeated(set);
  }

  private repeated(set: ByteSet): Part {
    const suffix = this.text[this.at];
    if (suffix === undefined || !'*+-?'.includes(suffix)) return part(kind.ONE, set);
    this.at++;
    if (suffix === '-') return part(kind.SHORTEST, set);
    return suffix === '?' ? part(kind.OPTIONAL, set) : part(kind.LONGEST, set, suffix === '+' ? 1 : 0);
  }

  /** A single character, class or set; an error message if it is malformed. */
  private one(): ByteSet | string {
    const { text } = this;
    const char = text[this.at++];
    if (char === '.') return ANY;
    if (char === '[') return this.set();
    if (char !== '%') return singles[text.charCodeAt(this.at - 1)] as ByteSet;
    if (this.at === text.length) return "malformed pattern (ends with '%')";
    return classes[text.charCodeAt(this.at++)] as ByteSet;
  }

  private set(): ByteSet | string {
    const { text } = this;
    const isNegated = text[this.at] === '^';
    const first = this.at + (isNegated ? 1 : 0);
    let end = first;
    // The first character is always a member, even a bracket.
    do {
      if (end >= text.length) return "malformed pattern (missing ']')";
      end += text[end] === '%' && end + 1 < text.length ? 2 : 1;
    } while (text[end] !== ']');
    this.at = end + 1;
    const members = new Uint8Array(256);
    for (let i = first; i < end; i++) {
      const code = text.charCodeAt(i);
      if (text[i] === '%') {
        const given = classes[text.charCodeAt(++i)] as ByteSet;
        for (let each = 0; each < 256; each++) members[each] = (members[each] as number) | (given[each] as number);
      } else if (text[i + 1] === '-' && i + 2 < end) {
        i += 2;
        members.fill(1, code, text.charCodeAt(i) + 1);
      } else members[code] = 1;
    }
    return isNegated ? members.map((each) => 1 - each) : members;
  }
}

function bad(message: string): Part {
  return part(kind.BAD, ANY, 0, 0, message);
}

function refuse(message: string): never {
  return fail(message, run.site);
}

export class Matcher {
  readonly text: string;
  readonly isAnchored: boolean;
  private readonly parts: readonly Part[];
  /** Number of captures. */
  count = 0;
  private readonly starts: number[] = [];
  private readonly lengths: number[] = [];
  private steps = 0;
  /** What the first byte of a match must be among. Undefined if it may have none. */
  private readonly head: ByteSet | undefined;
  /** The pattern is some bytes of one set and nothing else, as `%w+` or `[^,]+`: the usual way to split a text. */
  private readonly isRun: boolean;
  /** Where the match that `find` has found begins. */
  start = 0;

  /** `mayAnchor`: whether a `^` at the beginning binds the pattern to where the search begins. */
  constructor(text: string, pattern: string, mayAnchor: boolean) {
    this.text = text;
    this.isAnchored = mayAnchor && pattern.startsWith('^');
    this.parts = partsOf(this.isAnchored ? pattern.slice(1) : pattern);
    const [head] = this.parts;
    const hasByte = head?.kind === kind.ONE || (head?.kind === kind.LONGEST && head.a > 0);
    this.head = hasByte && !this.isAnchored ? head?.set : undefined;
    this.isRun = this.parts.length === 1 && head?.kind === kind.LONGEST;
  }

  /** The end of the first match that begins at `from` or later, and `start`; -1: there is none. */
  find(from: number): number {
    const { text, head, isAnchored } = this;
    const { length } = text;
    for (let start = from; start <= length; start++) {
      if (head !== undefined) {
        const before = start;
        while (start < length && head[text.charCodeAt(start)] !== 1) start++;
        this.steps += start - before;
        if (this.steps > 1000) this.rest();
        if (start === length) return -1;
        if (this.isRun) {
          this.start = start;
          return this.endOfRun(start + 1, head);
        }
      }
      const end = this.match(start);
      if (end >= 0) {
        this.start = start;
        return end;
      }
      if (isAnchored) return -1;
    }
    return -1;
  }

  /** The end of a match that begins at `start`; -1: there is none. */
  private match(start: number): number {
    this.count = 0;
    return this.run(start, 0);
  }

  /** Matches the parts from `from` on. */
  private run(start: number, from: number): number {
    const { text, parts } = this;
    let s = start;
    for (let p = from; p < parts.length; p++) {
      if (++this.steps > 1000) this.rest();
      const { kind: does, set, a, b, message } = parts[p] as Part;
      switch (does) {
        case kind.ONE:
          if (s >= text.length || set[text.charCodeAt(s)] !== 1) return -1;
          s++;
          break;
        case kind.LONGEST:
          return this.longest(s, p, set, a);
        case kind.SHORTEST:
          return this.shortest(s, p, set);
        case kind.OPTIONAL: {
          if (s >= text.length || set[text.charCodeAt(s)] !== 1) break;
          const result = this.run(s + 1, p + 1);
          if (result >= 0) return result;
          break;
        }
        case kind.OPEN:
          return this.open(s, p + 1, a);
        case kind.CLOSE:
          return this.close(s, p + 1);
        case kind.END:
          if (s !== text.length) return -1;
          break;
        case kind.BALANCE:
          s = this.balance(s, a, b);
          if (s < 0) return -1;
          break;
        case kind.FRONTIER: {
          const before = s === 0 ? 0 : text.charCodeAt(s - 1);
          const after = s < text.length ? text.charCodeAt(s) : 0;
          if (set[before] === 1 || set[after] !== 1) return -1;
          break;
        }
        case kind.AGAIN:
          s = this.repeatCapture(s, a - 1);
          if (s < 0) return -1;
          break;
        default:
          refuse(message);
      }
    }
    return s;
  }

  private rest(): void {
    run.fuel -= this.steps >> 2;
    this.steps = 0;
    if (run.fuel < 0) run.look();
  }

  private endOfRun(start: number, set: ByteSet): number {
    const { text } = this;
    const { length } = text;
    let s = start;
    while (s < length && set[text.charCodeAt(s)] === 1) s++;
    this.steps += s - start;
    return s;
  }

  private longest(start: number, p: number, set: ByteSet, least: number): number {
    let s = this.endOfRun(start, set);
    if (p + 1 === this.parts.length) return s - start >= least ? s : -1;
    for (; s >= start + least; s--) {
      const result = this.run(s, p + 1);
      if (result >= 0) return result;
    }
    return -1;
  }

  private shortest(start: number, p: number, set: ByteSet): number {
    const { text } = this;
    for (let s = start; ; s++) {
      const result = this.run(s, p + 1);
      if (result >= 0) return result;
      if (s >= text.length || set[text.charCodeAt(s)] !== 1) return -1;
    }
  }

  private open(s: number, p: number, length: number): number {
    if (this.count >= MAX_CAPTURES) refuse('too many captures');
    this.starts[this.count] = s;
    this.lengths[this.count] = length;
    this.count++;
    const result = this.run(s, p);
    if (result < 0) this.count--;
    return result;
  }

  private close(s: number, p: number): number {
    let last = this.count - 1;
    while (last >= 0 && this.lengths[last] !== OPEN) last--;
    if (last < 0) refuse('invalid pattern capture');
    this.lengths[last] = s - (this.starts[last] as number);
    const result = this.run(s, p);
    if (result < 0) this.lengths[last] = OPEN;
    return result;
  }

  private balance(s: number, begin: number, end: number): number {
    const { text } = this;
    if (text.charCodeAt(s) !== begin) return -1;
    let depth = 1;
    for (let i = s + 1; i < text.length; i++) {
      const code = text.charCodeAt(i);
      if (code === end) {
        if (--depth === 0) return i + 1;
      } else if (code === begin) depth++;
    }
    return -1;
  }

  private repeatCapture(s: number, i: number): number {
    if (i < 0 || i >= this.count || this.lengths[i] === OPEN) refuse('invalid capture index');
    const start = this.starts[i] as number;
    const length = this.lengths[i] as number;
    if (length === PLACE) return -1;
    return this.text.startsWith(this.text.slice(start, start + length), s) ? s + length : -1;
  }

  /** Capture `i`; without captures, number 0 is the whole match. */
  capture(i: number, start: number, end: number): LuaValue {
    if (i >= this.count) return i === 0 ? this.text.slice(start, end) : refuse('invalid capture index');
    const length = this.lengths[i] as number;
    const from = this.starts[i] as number;
    if (length === OPEN) return refuse('unfinished capture');
    return length === PLACE ? from + 1 : this.text.slice(from, from + length);
  }

  /** All captures; the whole match if there are none and `isWhole`. */
  captures(start: number, end: number, isWhole: boolean): LuaValue[] {
    if (this.count === 0) return isWhole ? [this.text.slice(start, end)] : [];
    const values: LuaValue[] = [];
    for (let i = 0; i < this.count; i++) values.push(this.capture(i, start, end));
    return values;
  }
}

/** Whether the pattern is a plain text. */
export function isPlain(pattern: string): boolean {
  return !/[\^$*+?.([%-]/.test(pattern);
}
