/** The library `string`. Texts have one character per byte. */

import { JOINED_TEXT, latin1 } from '../util/bytes.ts';
import {
  argumentError,
  calling,
  int,
  integer,
  library,
  number,
  optionalInteger,
  single,
  text,
  typeError,
} from './arguments.ts';
import { formatText } from './format.ts';
import { call, invoke } from './lib-base.ts';
import { fail, typeName } from './operators.ts';
import { isPlain, Matcher } from './pattern.ts';
import { run, spend } from './run-state.ts';
import { first, LuaFunction, LuaTable, type LuaValue, NONE, type Results, type Steps } from './values.ts';
import { numberText } from './number-text.ts';

const MAX_BYTES_AT_ONCE = 7999;

/** A position as Lua counts: from 1, or from the end if it is negative. */
function place(i: number, length: number): number {
  if (i < 0) return Math.max(length + i + 1, 0);
  return i;
}

const sub = single(function sub(given, from, to) {
  const s = typeof given === 'string' ? given : text(given, 1, arguments.length);
  const { length } = s;
  const start = Math.max(place(integer(from, 2, arguments.length), length), 1);
  const end = Math.min(to === undefined ? length : place(integer(to, 3, 3), length), length);
  return start > end ? '' : s.slice(start - 1, end);
});

const BEYOND_ASCII = /[^\0-\x7f]/;

/** Up to this length a loop is faster than a regular expression. */
const SHORT = 32;

export function isAscii(s: string): boolean {
  if (s.length > SHORT) return !BEYOND_ASCII.test(s);
  for (let i = 0; i < s.length; i++) if (s.charCodeAt(i) > 0x7f) return false;
  return true;
}

/** The bit by which the cases of an ASCII letter differ. */
const CASE_BIT = 0x20;

const word = new Uint8Array(JOINED_TEXT);

/** Changes the case of ASCII letters only, as in the C locale: of the 26 from `from` on. */
function changeCase(from: 'a' | 'A', change: (letters: string) => string): LuaFunction {
  const letters = from === 'a' ? /[a-z]+/g : /[A-Z]+/g;
  const least = from.charCodeAt(0);
  return single(function cased(given) {
    const s = text(given, 1, arguments.length);
    if (s.length > JOINED_TEXT) {
      spend(s.length);
      return isAscii(s) ? change(s) : s.replaceAll(letters, change);
    }
    // V8 asks ICU, which takes longer than a word does here.
    for (let i = 0; i < s.length; i++) {
      const code = s.charCodeAt(i);
      word[i] = code >= least && code < least + 26 ? code ^ CASE_BIT : code;
    }
    return latin1(word, 0, s.length);
  });
}

const rep = single(function rep(given, times) {
  const s = text(given, 1, arguments.length);
  const count = Math.max(int(times, 2, arguments.length), 0);
  if (count === 0 || s === '') return '';
  run.watch.take(s.length * count);
  spend(s.length * count);
  return s.repeat(count);
});

const reverse = single(function reverse(given) {
  const s = text(given, 1, arguments.length);
  spend(s.length);
  let reversed = '';
  for (let i = s.length - 1; i >= 0; i--) reversed += s[i];
  return reversed;
});

const byte = new LuaFunction(function byte(given, from, to) {
  const s = text(given, 1, arguments.length);
  const first_ = place(optionalInteger(from, 2, 1), s.length);
  const start = Math.max(first_, 1);
  const end = Math.min(place(optionalInteger(to, 3, first_), s.length), s.length);
  if (start > end) return NONE;
  if (start === end) return s.charCodeAt(start - 1);
  if (end - start >= MAX_BYTES_AT_ONCE) return fail('string slice too long', run.site);
  return Array.from({ length: end - start + 1 }, (_, i) => s.charCodeAt(start - 1 + i));
});

const char = single((...codes) => {
  let s = '';
  for (let i = 0; i < codes.length; i++) {
    const code = int(codes[i], i + 1, codes.length);
    if (code < 0 || code > 255) argumentError(i + 1, 'invalid value');
    s += String.fromCharCode(code);
  }
  return s;
});

const format = single((...args) => {
  const { length } = args;
  const template = text(args[0], 1, length);
  let at = 0;
  let bytes = template.length;
  try {
    const made = formatText(template, {
      next: () => {
        if (++at >= length) argumentError(at + 1, 'no value');
      },
      number: () => number(args[at], at + 1, length),
      text: () => {
        const s = text(args[at], at + 1, length);
        bytes += s.length;
        if (bytes > 4096) run.watch.take(bytes);
        return s;
      },
    });
    spend(made.length);
    return made;
  } catch (thrown) {
    // A bad format; errors of the script are of another class.
    if (thrown instanceof Error && !(thrown instanceof RangeError)) return fail(thrown.message, run.site);
    throw thrown;
  }
});

// --- patterns ------------------------------------------------------------------------------------------------------

function search(args: readonly LuaValue[], isFind: boolean): Results {
  const s = text(args[0], 1, args.length);
  const pattern = text(args[1], 2, args.length);
  let start = place(optionalInteger(args[2], 3, 1), s.length) - 1;
  start = Math.min(Math.max(start, 0), s.length);
  const isLiteral = isFind && ((args[3] !== undefined && args[3] !== false) || isPlain(pattern));
  if (isLiteral) {
    spend(s.length);
    const found = s.indexOf(pattern, start);
    return found < 0 ? undefined : [found + 1, found + pattern.length];
  }
  const matcher = new Matcher(s, pattern, true);
  const end = matcher.find(start);
  if (end < 0) return undefined;
  ({ start } = matcher);
  if (isFind) return [start + 1, end, ...matcher.captures(start, end, false)];
  return matcher.count === 0 ? s.slice(start, end) : matcher.captures(start, end, true);
}

const gmatch = single(function gmatch(given, givenPattern) {
  const s = text(given, 1, arguments.length);
  const matcher = new Matcher(s, text(givenPattern, 2, arguments.length), false);
  let from = 0;
  return new LuaFunction(() => {
    const end = matcher.find(from);
    if (end < 0) {
      from = s.length + 1;
      return NONE;
    }
    const { start } = matcher;
    from = end === start ? end + 1 : end;
    return matcher.count === 0 ? s.slice(start, end) : matcher.captures(start, end, true);
  });
});

/** Growth of a text between two looks at its length. */
const CHECKED_BYTES = 4096;

/** V8 keeps a text that was joined as a pair, even after it has read it, and each character then takes twice as long to get. */
function inOnePiece(s: string): string {
  return s.length < CHECKED_BYTES ? s : Buffer.from(s, 'latin1').toString('latin1');
}

/** One call of `gsub`: finds match after match, and collects the new text. */
class Substitution {
  private readonly matcher: Matcher;
  private readonly s: string;
  private readonly most: number;
  readonly replacement: LuaValue;
  private parts = '';
  /** Up to this length, no check is needed. */
  private checked = CHECKED_BYTES;
  count = 0;
  private at = 0;
  private start = 0;
  private end = -1;

  constructor(args: readonly LuaValue[]) {
    this.s = inOnePiece(text(args[0], 1, args.length));
    const pattern = text(args[1], 2, args.length);
    this.most = args[3] === undefined ? this.s.length + 1 : int(args[3], 4, 4);
    const [, , replacement] = args;
    const type = typeName(replacement);
    if (!['string', 'number', 'table', 'function'].includes(type)) {
      argumentError(3, 'string/function/table expected');
    }
    this.replacement = typeof replacement === 'number' ? numberText(replacement) : replacement;
    this.matcher = new Matcher(this.s, pattern, true);
  }

  /** Finds the next match. */
  next(): boolean {
    const { s, matcher } = this;
    if (matcher.isAnchored && this.count > 0) return false;
    if (this.end >= 0 && this.end === this.start) {
      // After an empty match one character stays as it is.
      if (this.at >= s.length) return false;
      this.parts += s[this.at++];
    }
    if (this.count >= this.most) return false;
    const end = matcher.find(this.at);
    if (end < 0) return false;
    const { start } = matcher;
    if (start > this.at) this.parts += s.slice(this.at, start);
    this.start = start;
    this.end = this.at = end;
    this.count++;
    return true;
  }

  /** The only capture, or the whole match. Undefined if there are several captures. */
  get only(): LuaValue {
    const { matcher } = this;
    return matcher.count <= 1 ? matcher.capture(0, this.start, this.end) : undefined;
  }

  captures(): LuaValue[] {
    return this.matcher.captures(this.start, this.end, true);
  }

  /** Adds the replacement of the present match; nil and false leave it as it is. */
  add(value: LuaValue): void {
    if (value === undefined || value === false) this.parts += this.s.slice(this.start, this.end);
    else if (typeof value === 'string') this.parts += value;
    else if (typeof value === 'number') this.parts += numberText(value);
    else fail(`invalid replacement value (a ${typeName(value)})`, run.site);
    if (this.parts.length > this.checked) this.check();
  }

  /** Has the length looked at, which would take longer than the replacement if it was done for each. */
  private check(): void {
    run.watch.take(this.parts.length);
    this.checked = this.parts.length + CHECKED_BYTES;
  }

  /** Adds a text in which `%1` stands for a capture. */
  addTemplate(template: string): void {
    let from = 0;
    let made = '';
    for (let at = template.indexOf('%'); at >= 0; at = template.indexOf('%', from)) {
      made += template.slice(from, at);
      // In C a zero follows the last character.
      const next = template[at + 1] ?? '\0';
      if (next < '0' || next > '9') made += next;
      else if (next === '0') made += this.s.slice(this.start, this.end);
      else {
        const value = this.matcher.capture(Number(next) - 1, this.start, this.end);
        made += typeof value === 'number' ? numberText(value) : (value as string);
      }
      from = at + 2;
    }
    this.add(made + template.slice(from));
  }

  finish(): Results {
    if (this.parts.length > CHECKED_BYTES) this.check();
    return [this.parts + this.s.slice(this.at), this.count];
  }
}

/** What needs no function of the script. */
function addKnown(work: Substitution): boolean {
  const { replacement } = work;
  if (typeof replacement === 'string') work.addTemplate(replacement);
  else if (replacement instanceof LuaTable && replacement.metatable === undefined) {
    work.add(replacement.get(work.captures()[0]));
  } else return false;
  return true;
}

/** A function that gives the replacement: the one given, or one that looks into the table. */
function replacer({ replacement }: Substitution, look: LuaFunction): LuaFunction {
  return replacement instanceof LuaFunction ? replacement : new LuaFunction((key) => look.plain(replacement, key));
}

const gsub = (look: LuaFunction): LuaFunction =>
  calling(
    (...args) => {
      const work = new Substitution(args);
      const { site } = run;
      let callee: LuaFunction | undefined;
      while (work.next()) {
        if (addKnown(work)) continue;
        callee ??= replacer(work, look);
        const { only } = work;
        const value = first(only === undefined ? invoke(callee, ...work.captures()) : invoke(callee, only));
        run.site = site;
        work.add(value);
      }
      return work.finish();
    },
    function* (...args): Steps {
      const work = new Substitution(args);
      const { site } = run;
      while (work.next()) {
        if (--run.fuel < 0 && run.isDue()) yield;
        if (addKnown(work)) continue;
        const value = first(yield* call(replacer(work, look), ...work.captures()));
        run.site = site;
        work.add(value);
      }
      return work.finish();
    },
  );

/** `look`: indexes a table, by its metatable if need be. */
export function stringLibrary(look: LuaFunction): LuaTable {
  return library({
    byte,
    char,
    dump: single(function dump(given) {
      if (!(given instanceof LuaFunction)) typeError(1, 'function', given, arguments.length);
      return fail('unable to dump given function', run.site);
    }),
    find: new LuaFunction((...args) => search(args, true)),
    format,
    gfind: gmatch,
    gmatch,
    gsub: gsub(look),
    len: single(function len(given) {
      return text(given, 1, arguments.length).length;
    }),
    lower: changeCase('A', (letters) => letters.toLowerCase()),
    match: new LuaFunction((...args) => search(args, false)),
    rep,
    reverse,
    sub,
    upper: changeCase('a', (letters) => letters.toUpperCase()),
  });
}
