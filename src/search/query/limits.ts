/** The limits on definitions and queries. Time and memory are also charged to the budget of the request (util/budget.ts). */

/** The work of the steps in this folder, in the budget's nanoseconds. */
export const cost = {
  READ_BYTE: 2,
  VALUE: 100,
  FOLDED_BYTE: 8,
  WORD: 200,
  TERM: 300,
  STEM: 1_500,
  SOUND: 3_000,
  CLAUSE: 30,
  PLANNED_CLAUSE: 2_000,
  POSITION: 20,
  POINT: 300,
  PARSED_BYTE: 50,
  QUERY_BYTE: 15,
} as const;

/** Attributes in an index, as in Redis. */
export const MAX_ATTRIBUTES = 1024;

/** Prefixes of an index. Every write compares its key with them. */
export const MAX_PREFIXES = 1024;

export const MAX_STOP_WORDS = 1024;

/** Elements of a vector. */
export const MAX_DIMENSIONS = 32_768;

/** Levels of parentheses, negations and attribute names in a query. It bounds the recursion over the query tree. */
export const MAX_QUERY_DEPTH = 128;

/** Words, tags and ranges in a query. A word counts once for each attribute in which it is looked for. */
export const MAX_QUERY_CLAUSES = 32_768;

/** Words in a query, as in Lucene. Each is compared with every word of a document. */
export const MAX_QUERY_WORDS = 1024;

/** The options FILTER and GEOFILTER of a query, and the entries of its RETURN. */
export const MAX_LISTED = 1024;

/** The length of a wildcard pattern or a fuzzy word. The time to compare it with a word is proportional to it. */
export const MAX_PATTERN_BYTES = 1024;

/** The sort value of a text is its beginning, because a search holds the sort values of all results in memory. */
export const MAX_SORT_BYTES = 1024;

/** A tag of HIGHLIGHT or a separator of SUMMARIZE, which a reply may repeat for every word. */
export const MAX_MARK_BYTES = 256;

/** The WEIGHT of an attribute. An index sums the weighted lengths of its documents, and that sum must stay finite. */
export const MAX_WEIGHT = 1e9;
