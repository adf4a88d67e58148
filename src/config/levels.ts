/**
 * The names of the consistency levels. `repl/coordinator/level.ts` defines what they mean, and docs/consistency.md
 * describes them for users.
 */

export const LEVEL_NAMES = ['one', 'quorum', 'all', 'session', 'available', 'local-quorum', 'each-quorum'] as const;

export type LevelName = (typeof LEVEL_NAMES)[number];
