/**
 * Reads the commands of an append-only file, which are written as clients send them: `*3\r\n$3\r\nSET\r\n…`. Lines that
 * begin with `#` are annotations. A file that begins as an RDB file is one up to its end (file-reader.ts).
 *
 * ```
 * appendonlydir/appendonly.aof.manifest       file appendonly.aof.1.base.rdb seq 1 type b
 *                                             file appendonly.aof.1.incr.aof seq 1 type i
 *                                             file … seq … type h       history: no longer needed
 * ```
 */

import { latin1 } from '../util/bytes.ts';
import type { FileWindow } from './file-window.ts';

/** The files of an append-only directory, in the order in which they apply. */
export interface AofManifest {
  /** The state that the others change; undefined: nothing. */
  readonly base: string | undefined;
  readonly changes: readonly string[];
}

/** `text` has one character for each byte. Throws an error that says which line cannot be read. */
export function parseManifest(text: string): AofManifest {
  let base: string | undefined;
  const changes: { name: string; sequence: number }[] = [];
  for (const [index, line] of text.split(/\r?\n/).entries()) {
    if (line === '' || line.startsWith('#')) continue;
    const { file, seq, type } = fieldsOf(line);
    const sequence = Number(seq);
    const isKnown = type === 'b' || type === 'i' || type === 'h';
    if (file === undefined || !isKnown || !Number.isInteger(sequence) || /[/\\]/.test(file)) {
      throw new Error(`line ${index + 1} of the manifest is damaged: ${line}`);
    }
    if (type === 'i') changes.push({ name: file, sequence });
    else if (type === 'b') {
      if (base !== undefined) throw new Error('the manifest names two base files');
      base = file;
    }
  }
  changes.sort((a, b) => a.sequence - b.sequence);
  return { base, changes: changes.map(({ name }) => name) };
}

const WORDS = /"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^ \t]+)/g;
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', a: '\x07', b: '\b' };

/** `file NAME seq 1 type b`. Redis quotes a name with blanks, quotes or bytes beyond ASCII, as redis-cli prints strings. */
function fieldsOf(line: string): Partial<Record<string, string>> {
  const words = [...line.matchAll(WORDS)].map(([, double, single, plain = '']) => {
    const bytes = double === undefined ? (single?.replaceAll("\\'", "'") ?? plain) : unescaped(double);
    return Buffer.from(bytes, 'latin1').toString();
  });
  return Object.fromEntries(
    words.flatMap((word, i) => (i % 2 === 0 ? [[word.toLowerCase(), words[i + 1] ?? '']] : [])),
  );
}

function unescaped(quoted: string): string {
  return quoted.replaceAll(/\\(x[\da-fA-F]{2}|.)/g, (_all, code: string) =>
    code.length > 1 ? String.fromCharCode(Number.parseInt(code.slice(1), 16)) : (ESCAPES[code] ?? code),
  );
}

const ARRAY = 0x2a;
const BULK = 0x24;
const NOTE = 0x23;
const CR = 0x0d;
const LF = 0x0a;
const ZERO = 0x30;

/** No command of Redis has more words, and no word more bytes. */
const MAX_WORDS = 2 ** 20 * 1024;
const MAX_WORD_BYTES = 2 ** 29;

/** Its words begin here and end there; −1: the window ends before. */
const CUT = -1;

export class AofReader {
  private readonly window: FileWindow;

  constructor(window: FileWindow) {
    this.window = window;
  }

  /**
   * The words of the next command, as views of the window. Returns undefined if the window must be filled first, or
   * nothing follows. Throws an error that names the place if this is not a command.
   */
  next(): Uint8Array[] | undefined {
    const { from } = this.window;
    while (from.at < from.end && from.bytes[from.at] === NOTE) {
      const end = from.bytes.indexOf(LF, from.at);
      if (end === -1 || end >= from.end) return undefined;
      from.at = end + 1;
    }
    const start = from.at;
    const words = this.read();
    if (words === undefined) from.at = start;
    return words;
  }

  private read(): Uint8Array[] | undefined {
    const { from } = this.window;
    const count = this.header(ARRAY, MAX_WORDS);
    if (count === CUT) return undefined;
    if (count === 0) throw this.damage();
    const words: Uint8Array[] = [];
    for (let left = count; left > 0; left--) {
      const length = this.header(BULK, MAX_WORD_BYTES);
      if (length === CUT || length + 2 > from.end - from.at) return undefined;
      const word = from.raw(length);
      if (from.bytes[from.at] !== CR || from.bytes[from.at + 1] !== LF) throw this.damage();
      from.at += 2;
      words.push(word);
    }
    return words;
  }

  /** The number in a line like `*3` or `$5`. */
  private header(kind: number, most: number): number {
    const { from } = this.window;
    const { bytes, end } = from;
    let { at } = from;
    if (at >= end) return CUT;
    if (bytes[at++] !== kind) throw this.damage();
    let value = 0;
    const first = at;
    for (; at < end && bytes[at] !== CR; at++) {
      const digit = (bytes[at] as number) - ZERO;
      value = value * 10 + digit;
      if (digit < 0 || digit > 9 || value > most) throw this.damage();
    }
    if (at + 1 >= end) return CUT;
    if (at === first || bytes[at + 1] !== LF) throw this.damage();
    from.at = at + 2;
    return value;
  }

  private damage(): Error {
    const { from, position } = this.window;
    const shown = JSON.stringify(latin1(from.bytes, from.at, Math.min(from.at + 20, from.end)));
    return new Error(`malformed command in the append-only file (byte ${position} of the file: ${shown})`);
  }
}
