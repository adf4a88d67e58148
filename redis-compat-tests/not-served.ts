/** Commands and options of redis-server 7.0 that are not compared, each with the reason. */

const NO_SLOT_COMMANDS = 'which node has which slot is the topology, which nodes agree on by themselves; refused';
const NO_ROLES = 'no node leads or follows another one; refused';
const NO_REPLICATION = 'it needs a replica or a tool at the other end: test/migration has real ones';
const NO_MODULES = 'modules of Redis are machine code for redis-server; refused';

export const NOT_SERVED: ReadonlyMap<string, string> = new Map([
  ['CLUSTER ADDSLOTS', NO_SLOT_COMMANDS],
  ['CLUSTER ADDSLOTSRANGE', NO_SLOT_COMMANDS],
  ['CLUSTER BUMPEPOCH', NO_SLOT_COMMANDS],
  ['CLUSTER DELSLOTS', NO_SLOT_COMMANDS],
  ['CLUSTER DELSLOTSRANGE', NO_SLOT_COMMANDS],
  ['CLUSTER FAILOVER', NO_ROLES],
  ['CLUSTER FLUSHSLOTS', NO_SLOT_COMMANDS],
  ['CLUSTER REPLICATE', NO_ROLES],
  ['CLUSTER RESET', 'a node leaves by CLUSTER FORGET; refused'],
  ['CLUSTER SET-CONFIG-EPOCH', NO_SLOT_COMMANDS],
  ['CLUSTER SETSLOT', NO_SLOT_COMMANDS],
  ['FAILOVER FORCE', NO_ROLES],
  ['FAILOVER TIMEOUT', NO_ROLES],
  ['FAILOVER TO', NO_ROLES],
  ['MIGRATE', 'needs a second server: test/migration moves keys between Kvorum and redis-server'],
  ['MODULE LOAD', NO_MODULES],
  ['MODULE LOADEX', NO_MODULES],
  ['PSYNC', NO_REPLICATION],
  ['REPLCONF', NO_REPLICATION],
  ['RESTORE-ASKING', 'it shares the handler of RESTORE, whose cases cover it'],
  ['SYNC', NO_REPLICATION],
]);
