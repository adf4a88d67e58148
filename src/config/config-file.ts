/**
 * Parses a redis.conf and the command line into directives, each with its place.
 *
 * A line is blank, a comment (its first character is `#`), or a name and its words, separated by blanks; "double
 * quotes" may contain `\n \r \t \b \a \xHH \"`, 'single quotes' only `\'`. `include` takes a path or a pattern of
 * paths. On the command line `--name` begins a directive, whose words extend to the next `--`.
 *
 * Lines are read as bytes, one character each (latin1), and words are then text that keeps any bytes (byte-text.ts).
 */

import type { Disk } from '../env/env.ts';
import { DiskError } from '../env/env.ts';
import { bytesOfText, textOfBytes } from './byte-text.ts';
import { matchingPaths } from './path-glob.ts';

/** A larger file is not a configuration. */
const CONFIG_FILE_MAX_BYTES = 4 * 1024 * 1024;
/** Maximum depth of nested includes; deeper ones are a cycle. */
const INCLUDE_MAX_DEPTH = 16;

/** The place of a directive: `kvorum.conf:12`, or `command line`. */
export interface Directive {
  readonly place: string;
  /** Lower case. */
  readonly name: string;
  readonly words: readonly string[];
}

/** An error in a configuration: where it is, and what would be right. */
export interface ConfigProblem {
  readonly place: string;
  readonly message: string;
}

/** The configuration is invalid. `problems` has all of its errors, not only the first. */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
  readonly problems: readonly ConfigProblem[];
  constructor(problems: readonly ConfigProblem[]) {
    super(problems.map(({ place, message }) => `${place}: ${message}`).join('\n'));
    this.problems = problems;
  }
}

const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', b: '\b', a: '\u0007' };

/** Only ASCII: the other blanks of Unicode are bytes of longer characters here. */
function isBlank(character: string | undefined): boolean {
  return character !== undefined && /[ \t-\r]/.test(character);
}

/** Reads one quoted or bare word of `line` from `start`, and returns where it ends. */
function readWord(line: string, start: number): { word: string; end: number } | undefined {
  let at = start;
  let word = '';
  while (at < line.length && !isBlank(line[at])) {
    const quote = line[at] as string;
    if (quote !== '"' && quote !== "'") {
      word += quote;
      at++;
      continue;
    }
    const quoted = readQuoted(line, at + 1, quote);
    if (quoted === undefined || (quoted.end < line.length && !isBlank(line[quoted.end]))) return undefined;
    word += quoted.text;
    at = quoted.end;
  }
  return { word, end: at };
}

function readQuoted(line: string, start: number, quote: string): { text: string; end: number } | undefined {
  let text = '';
  for (let at = start; at < line.length; at++) {
    const character = line[at] as string;
    if (character === quote) return { text, end: at + 1 };
    const next = line[at + 1];
    if (character !== '\\' || next === undefined || (quote === "'" && next !== "'")) {
      text += character;
      continue;
    }
    const hex = quote === '"' ? /^x([0-9a-fA-F]{2})/.exec(line.slice(at + 1, at + 4)) : null;
    text +=
      hex === null ? (quote === '"' ? (ESCAPES[next] ?? next) : next) : String.fromCharCode(Number(`0x${hex[1]}`));
    at += hex === null ? 1 : 3;
  }
  return undefined;
}

/** The words of a line, or undefined if its quotes are unbalanced. Characters are bytes, also in the words. */
export function splitWords(line: string): string[] | undefined {
  const words: string[] = [];
  for (let at = 0; ;) {
    while (isBlank(line[at])) at++;
    if (at >= line.length) return words;
    const read = readWord(line, at);
    if (read === undefined) return undefined;
    words.push(read.word);
    at = read.end;
  }
}

/** What a line says; no name: it is blank or a comment. */
export interface ConfigLine {
  /** Lower case. */
  readonly name?: string;
  readonly words: readonly string[];
}

/**
 * Splits a line whose quotes are unbalanced only in a trailing comment. Returns the words before the comment and its #,
 * or undefined if there is no such comment.
 */
function splitCommented(line: string): string[] | undefined {
  for (const { index } of line.matchAll(/[ \t-\r]#/g)) {
    const words = splitWords(line.slice(0, index));
    if (words !== undefined) return [...words, '#'];
  }
  return undefined;
}

/** Parses a line, whose characters are bytes. Returns undefined if its quotes are unbalanced. */
export function parseLine(line: string): ConfigLine | undefined {
  const bare = line.replace(/^[ \t-\r]+/, '');
  if (bare.startsWith('#')) return { words: [] };
  const split = splitWords(bare) ?? splitCommented(bare);
  const words = split?.map((word) => textOfBytes(Buffer.from(word, 'latin1')));
  if (words === undefined) return undefined;
  const [name, ...rest] = words;
  return name === undefined ? { words: [] } : { name: name.toLowerCase(), words: rest };
}

/** `word`, quoted if necessary, so that it is read back unchanged. The result is UTF-8 whatever the word. */
export function quoteWord(word: string): string {
  if (/^[\w./:@%+,*<>=!?~^|&;()[\]{}$-]+$/.test(word)) return word;
  const quoted = Array.from(word, (character) => {
    if (character === '"' || character === '\\') return `\\${character}`;
    const bytes = bytesOfText(character);
    const [first = 0] = bytes;
    // A control character, or a byte that is not text.
    const isPlain = bytes.length > 1 || (first >= 0x20 && first < 0x7f);
    return isPlain ? character : `\\x${first.toString(16).padStart(2, '0')}`;
  });
  return `"${quoted.join('')}"`;
}

/** The bytes of a file. Throws `ConfigError`. */
function readBytes(disk: Disk, path: string, place: string): Buffer {
  try {
    const file = disk.open(path, 'read');
    try {
      const size = file.size();
      if (size > CONFIG_FILE_MAX_BYTES) {
        throw new ConfigError([{ place, message: `'${path}' is larger than ${CONFIG_FILE_MAX_BYTES} bytes` }]);
      }
      const bytes = Buffer.alloc(size);
      return bytes.subarray(0, file.readSync(bytes, 0));
    } finally {
      file.close();
    }
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    const from = path.startsWith('/') ? '' : ' (relative paths start at the directory in which the server was started)';
    throw new ConfigError([{ place, message: `cannot read '${path}'${from}: ${error.message}` }]);
  }
}

/** The text of a file in UTF-8. Throws `ConfigError`. */
export function readText(disk: Disk, path: string, place: string): string {
  return readBytes(disk, path, place).toString('utf8');
}

/** What Windows puts before UTF-8, as bytes. */
const BYTE_ORDER_MARK = '\xef\xbb\xbf';

/** A file by its lines: what is not changed can be written again byte for byte. Characters are bytes. */
export interface ConfigText {
  /** The byte order mark, if it has one. */
  readonly mark: string;
  /** Without what ends them, which is `separator`; a carriage return before a line feed is a part of the line. */
  readonly lines: readonly string[];
  readonly separator: '\n' | '\r';
}

/** Throws `ConfigError` if it cannot be read or is not text. */
export function readLines(disk: Disk, path: string, place: string): ConfigText {
  const text = readBytes(disk, path, place).toString('latin1');
  if (text.includes('\0')) {
    throw new ConfigError([{ place, message: `'${path}' is not a text file, or is UTF-16: save it as UTF-8` }]);
  }
  const mark = text.startsWith(BYTE_ORDER_MARK) ? BYTE_ORDER_MARK : '';
  const separator = text.includes('\r') && !text.includes('\n') ? '\r' : '\n';
  const lines = text.slice(mark.length).split(separator);
  if (lines.at(-1) === '') lines.pop();
  return { mark, lines, separator };
}

/** The directives of a file, including those of the files it includes. Throws `ConfigError`. */
export function readConfigFile(disk: Disk, path: string, problems: ConfigProblem[]): Directive[] {
  return readNested(disk, path, path, problems, 0);
}

function readNested(disk: Disk, path: string, place: string, problems: ConfigProblem[], depth: number): Directive[] {
  return readLines(disk, path, place).lines.flatMap((line, index) => {
    const at = `${path}:${index + 1}`;
    const parsed = parseLine(line);
    if (parsed === undefined) {
      problems.push({ place: at, message: 'unbalanced quotes' });
      return [];
    }
    const { name, words } = parsed;
    if (name === undefined) return [];
    return name === 'include' ? included(disk, { at, words, depth }, problems) : [{ place: at, name, words }];
  });
}

/** The directives of the files that an `include` names, in its place. */
export function included(
  disk: Disk,
  { at, words, depth }: { at: string; words: readonly string[]; depth: number },
  problems: ConfigProblem[],
): Directive[] {
  const [pattern] = words;
  if (pattern === undefined || words.length !== 1) {
    problems.push({ place: at, message: 'include takes one path' });
    return [];
  }
  if (depth + 1 > INCLUDE_MAX_DEPTH) {
    problems.push({ place: at, message: `includes are nested more than ${INCLUDE_MAX_DEPTH} levels deep` });
    return [];
  }
  return matchingPaths(disk, pattern).flatMap((file) => {
    if (disk.exists(file)) return readNested(disk, file, at, problems, depth + 1);
    // It may have the password.
    problems.push({
      place: at,
      message: `cannot read '${file}': there is no such file; create it, or delete this line`,
    });
    return [];
  });
}

/** Parses `--name word …` arguments; words before the first `--name` are an error. */
export function directivesOfArguments(args: readonly string[], problems: ConfigProblem[]): Directive[] {
  const directives: { place: string; name: string; words: string[] }[] = [];
  for (const arg of args) {
    const last = directives.at(-1);
    // Redis has no `--name=value`, but it is what most people try first.
    const match = /^--([A-Za-z][\w-]*)(?:=(.*))?$/s.exec(arg);
    if (match !== null) {
      const name = (match[1] as string).toLowerCase();
      directives.push({ place: `--${name}`, name, words: match[2] === undefined ? [] : [match[2]] });
    } else if (last === undefined) problems.push({ place: 'command line', message: `'${arg}' is not a --directive` });
    else last.words.push(arg);
  }
  return directives;
}

/** Replaces a file, or creates it: a crash leaves the old one or the new one. Throws `DiskError`. */
export function replaceFile(disk: Disk, path: string, bytes: Uint8Array): void {
  const temporary = `${path}.rewrite-tmp`;
  if (disk.exists(temporary)) disk.unlink(temporary);
  const file = disk.open(temporary, 'create');
  try {
    file.writeSync(bytes, 0);
    file.syncSync();
  } finally {
    file.close();
  }
  disk.rename(temporary, path);
  const slash = path.lastIndexOf('/');
  disk.syncDirectory(slash < 0 ? '.' : path.slice(0, Math.max(slash, 1)));
}
