/** The limits on documents and paths. A command reads a whole document in one tick, so they bound its time and memory. */

/** Levels of arrays and objects in a document, as in Redis. It also bounds the recursion of everything in this folder. */
export const MAX_DEPTH = 128;

/** The length of a document without white space, in UTF-8. */
export const MAX_DOCUMENT_BYTES = 16 * 1024 * 1024;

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
