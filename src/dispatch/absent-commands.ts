/**
 * Commands of Redis 7 and 8 and of Valkey 9 that are not here. Rules of the ACL and `rename-command` may name them: to
 * forbid what is not there is right, and a misspelled name still is an error.
 */

const NAMES = `
client|import-source cluster|cancelslotmigrations cluster|flushslot cluster|getslotmigrations cluster|migrateslots
cluster|migration cluster|syncslots trimslots
`;

/** Full names, with subcommands as `cluster|syncslots`. */
export const ABSENT_COMMANDS: ReadonlySet<string> = new Set(NAMES.trim().split(/\s+/));
