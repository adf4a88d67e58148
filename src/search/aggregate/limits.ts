/** The limits on aggregations. */

/** Steps, loaded fields and reducers in one pipeline. The work for a row is proportional to their number. */
export const MAX_PARTS = 1024;

/** Operands and operators in an expression. It bounds the recursion of its evaluation. */
export const MAX_EXPRESSION_TOKENS = 2048;

/** Levels of parentheses, calls and prefix operators in an expression. */
export const MAX_EXPRESSION_DEPTH = 128;

/** The length of a string that a function makes. Without it, each APPLY could double a string. */
export const MAX_TEXT_BYTES = 1024 * 1024;

/** The size of a RANDOM_SAMPLE, as in Redis. */
export const MAX_SAMPLE_SIZE = 1000;

/** The estimated memory of the groups, sorted rows and unsent results of one aggregation. */
export const MAX_AGGREGATION_BYTES = 256 * 1024 * 1024;

/** Rows that a step handles before other commands may run. */
export const SLICE_ROWS = 256;
