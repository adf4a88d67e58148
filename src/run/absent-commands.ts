/**
 * Commands of Redis 7 and 8 and of Valkey 9 that are not here. Rules of the ACL and `rename-command` may name them: to
 * forbid what is not there is right, and a misspelled name still is an error.
 */

const NAMES = `
arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop
arring arscan arseek arset client|capa client|import-source clusterscan cluster|cancelslotmigrations
cluster|flushslot cluster|getslotmigrations cluster|migrateslots cluster|migration
cluster|slot-stats cluster|syncslots commandlog commandlog|get commandlog|help commandlog|len commandlog|reset
hotkeys hotkeys|get hotkeys|help hotkeys|reset hotkeys|start hotkeys|stop restore-asking
script|show trimslots
`;

/** Full names, with subcommands as `cluster|slot-stats`. */
export const ABSENT_COMMANDS: ReadonlySet<string> = new Set(NAMES.trim().split(/\s+/));
