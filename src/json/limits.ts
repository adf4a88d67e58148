/** The limits on documents and paths. Time and memory are also charged to the budget of the request (util/budget.ts). */

import { bytesText } from '../util/bytes.ts';

/** Levels of arrays and objects in a document, as in Redis. It also bounds the recursion of everything in this folder. */
export const MAX_DEPTH = 128;

/** The length of a document without white space, in UTF-8. */
export const MAX_DOCUMENT_BYTES = 16 * 1024 * 1024;

/** The length of a text that is parsed. White space and escapes may make it longer than the document. */
export const MAX_TEXT_BYTES = 4 * MAX_DOCUMENT_BYTES;

/** Values in a document. Their number matters more for memory than their text: `{}` takes about 200 bytes in a tree. */
export const MAX_VALUES = 2_000_000;

/** The length of the text in a reply. Indentation and paths such as `$..*` make it longer than the document. */
export const MAX_OUTPUT_LENGTH = 8 * MAX_DOCUMENT_BYTES;

/** Levels of parentheses and filters in a path. */
export const MAX_PATH_DEPTH = 32;

/** The length of a path in characters. */
export const MAX_PATH_LENGTH = 64 * 1024;

/** Values that one path may visit. Each `..` and each nested filter multiplies their number. */
export const MAX_PATH_VISITS = 3 * MAX_VALUES;

/** The length of a regular expression in a filter. The time to match is proportional to it. */
export const MAX_PATTERN_LENGTH = 1024;

/** The work of the steps in this folder, in the budget's nanoseconds. */
export const cost = {
  PARSED_BYTE: 4,
  PARSED_VALUE: 100,
  PATH_CHARACTER: 150,
  VISIT: 60,
  COMPARED: 30,
  WRITTEN_VALUE: 100,
  WRITTEN_CHARACTER: 4,
  COPIED: 60,
  ROUNDED: 3000,
} as const;

export const TOO_DEEP = `recursion limit exceeded: a JSON document may be at most ${MAX_DEPTH} levels deep`;
export const TOO_LONG = `a JSON document may be at most ${bytesText(MAX_DOCUMENT_BYTES)} long`;
export const TOO_MANY_VALUES = `a JSON document may have at most ${MAX_VALUES} values`;
export const OUTPUT_TOO_LONG = `the JSON text of a reply may be at most ${bytesText(MAX_OUTPUT_LENGTH)} long`;
