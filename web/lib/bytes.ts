/**
 * Keys and values are bytes, which the page holds as strings with one character for each byte. This file converts them
 * to text and back. Bytes that are not printable UTF-8 are written as in redis-cli: `\n`, `\r`, `\t` or `\xNN`.
 */

const decoder = new TextDecoder('utf-8', { ignoreBOM: true });
const encoder = new TextEncoder();

/** The well-formed byte sequences of UTF-8 (RFC 3629), with ASCII in runs. */
const UTF8 =
  /([ -~]+|[\xc2-\xdf][\x80-\xbf]|(?:\xe0[\xa0-\xbf]|[\xe1-\xec\xee\xef][\x80-\xbf]|\xed[\x80-\x9f]|(?:\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf])[\x80-\xbf])|[^]/g;

/** Characters that are invisible or reorder the text, except the joiner of emoji. */
const INVISIBLE = /(?!\u200d)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;

const ESCAPES = new Map([
  ['\n', '\\n'],
  ['\r', '\\r'],
  ['\t', '\\t'],
]);
const ESCAPED = new Map([...ESCAPES].map(([byte, escape]) => [escape, byte]));

/** For messages and names only, because invalid UTF-8 is lost. */
export function textOf(bytes: string): string {
  return /^[ -~]*$/.test(bytes) ? bytes : decoder.decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0)));
}

export function bytesOf(text: string): string {
  return Array.from(encoder.encode(text), (byte) => String.fromCharCode(byte)).join('');
}

export interface Piece {
  text: string;
  readonly isEscape: boolean;
}

/** Splits bytes into printable text and escapes. With `isMultiline`, line feeds and tabs count as printable. */
export function piecesOf(bytes: string, isMultiline: boolean): Piece[] {
  const pieces: Piece[] = [];
  for (const [found, valid] of bytes.matchAll(UTF8)) {
    const decoded = textOf(valid ?? found);
    const isEscape = valid === undefined ? !(isMultiline && /[\n\t]/.test(found)) : INVISIBLE.test(decoded);
    const text = isEscape ? found.replaceAll(/[^]/g, escapeOf) : decoded;
    const last = pieces.at(-1);
    if (last?.isEscape === isEscape) last.text += text;
    else pieces.push({ text, isEscape });
  }
  return pieces;
}

function escapeOf(byte: string): string {
  return ESCAPES.get(byte) ?? `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`;
}

/** Whether a text field can hold these bytes without escapes. */
export function isPlainText(bytes: string, isMultiline: boolean): boolean {
  return piecesOf(bytes, isMultiline).every(({ isEscape }) => !isEscape);
}

export function escaped(bytes: string): string {
  return piecesOf(bytes, false)
    .map(({ text, isEscape }) => (isEscape ? text : text.replaceAll('\\', '\\\\')))
    .join('');
}

/** The reverse of `escaped`. Throws for an unknown escape. */
export function unescaped(text: string): string {
  return bytesOf(text).replaceAll(/\\(?:x([\da-f]{2})|([\\"])|[^]?)/gi, (escape, hex?: string, literal?: string) => {
    const byte = hex === undefined ? (literal ?? ESCAPED.get(escape)) : String.fromCharCode(parseInt(hex, 16));
    if (byte === undefined) throw new Error('An escape must be \\n, \\r, \\t, \\xNN, or \\\\ for a backslash.');
    return byte;
  });
}

/** The nearest position at or before `at` that does not split a UTF-8 character. */
export function characterStart(bytes: string, at: number): number {
  return at + 1 - (/[\xc2-\xf4][\x80-\xbf]{1,3}$/.exec(bytes.slice(Math.max(0, at - 3), at + 1))?.[0].length ?? 1);
}

/** Splits a command line as redis-cli does: escapes work within double quotes. Throws if a quote is not closed. */
export function wordsOf(line: string): string[] {
  const words = line.matchAll(/"((?:\\[^]|[^"\\])*)"|'([^']*)'|(\S+)/g);
  return Array.from(words, ([, double, single, bare = '']) => {
    if (/^["']/.test(bare)) throw new Error('A quote is not closed.');
    return double === undefined ? bytesOf(single ?? bare) : unescaped(double);
  });
}

/** One word of a command line, which `wordsOf` reads back. */
export function quoted(bytes: string): string {
  const text = escaped(bytes);
  return /^[^\s"'\\]+$/.test(text) ? text : `"${text.replaceAll('"', '\\"')}"`;
}
