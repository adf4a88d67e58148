/**
 * Errors of commands that need other nodes, all in one place.
 *
 * The texts of NOT_JOINED, NO_QUORUM, UNREAD, UNCERTAIN, OVERLOADED, DAMAGED_ROW, TOO_LARGE, TOO_LARGE_TO_READ,
 * TOO_LONG_TO_SEND, IN_PARTS and OTHER_ROWS must not change. A node compares the reply to a forwarded command with
 * them, and the two nodes may run different releases.
 */

export const POLICIES_NOT_SPREAD =
  'UNCERTAIN the policies were changed, but too few members have confirmed it, and others may still evict by the old ones';

export const NO_CLUSTER = 'ERR This instance has cluster support disabled';
export const NOT_JOINED = 'CLUSTERDOWN this node has not joined its cluster yet';
/** For CLUSTER SLOTS, SHARDS and NODES; it lasts two seconds at most. */
export const NOT_MET = 'CLUSTERDOWN this node has just started and has not heard from all other nodes yet';
export const NO_QUORUM = 'NOQUORUM too few owners of this key could be reached in time; nothing was changed';
export const NOT_STORED =
  'NOQUORUM too few replicas of this key are reachable, and this node has no room to store the write until they are; nothing was changed';
export const UNREAD = 'NOQUORUM too few owners of the key could be reached in time to read it';
/** For DBSIZE, SCAN and similar commands. */
export const UNLISTED = 'NOQUORUM too few replicas of some slots could be reached in time to list their keys';
export const UNSEARCHED = 'NOQUORUM too few replicas of some slots could be reached in time to answer the query';
export const UNREAD_INDEXES =
  'NOQUORUM too few replicas could be reached in time to read the definitions of the indexes';
export const QUERY_TIMED_OUT = 'ERR a replica did not finish the query within five minutes';
export const INDEXES_IN_SCRIPT = 'ERR scripts cannot create, change or drop indexes in a cluster of several nodes';
export const FLUSHED_IN_PART =
  'UNCERTAIN too few replicas of some slots could be reached in time; the keys of other slots may have been removed';
export const WRITTEN_IN_PART = 'UNCERTAIN not all keys could be written; some of them may have been written';
export const UNCERTAIN = 'UNCERTAIN too few owners answered in time; the change may have been made, or may yet be made';
export const OVERLOADED = 'ERR too many requests are under way at this node; nothing was changed';

export const DAMAGED_ROW = 'ERR the row cannot be read: its owners hold what is no state of a row';

export const TOO_LARGE =
  'ERR the value would be larger than 31 MiB, which nodes of a cluster do not send one another; nothing was changed';

export const ELEMENT_TOO_LARGE =
  'ERR an element of a collection in a cluster must be smaller than 31 MiB; nothing was changed';

/** Sent between nodes: the write is too large for one message, and must run in parts at the client's node. */
export const IN_PARTS = 'ERR the write must be sent to its replicas in parts; nothing was changed';

export const TOO_LARGE_TO_READ =
  'ERR a collection is larger than 31 MiB, which nodes of a cluster do not send one another whole; nothing was changed';

/** Between nodes of the present release the limit is higher (routing/long-answers.ts). */
export const TOO_LONG_TO_SEND =
  'ERR the reply is larger than 32 MiB, the limit for replies sent between nodes; ask a node that has the key';

/** Sent between nodes: the command needs more rows than the one it was given. */
export const OTHER_ROWS = 'ERR the command needs rows that its words do not name';

export const NOT_WHOLE =
  'ERR commands that change whole databases (FLUSHDB, FLUSHALL, SWAPDB) cannot be run by scripts in a cluster of several nodes';

export const TOO_MANY_KEYS = 'ERR the command needs more than 100,000 keys at once; nothing was changed';

export const TOO_MANY_COMMANDS =
  'ERR a transaction in a cluster may have at most 65,535 commands on keys; nothing was changed';

export const TOO_MANY_ROUNDS =
  'ERR the keys of this command depend on too many values that it reads; declare them as keys; nothing was changed';

/** For a command that cannot run on shared rows: it has no handler for single rows, or takes too long. */
export function notAtomic(command: string): string {
  return `ERR '${command}' cannot be run atomically in a cluster`;
}

/** As in Redis Cluster: each node has its own map of databases, and they cannot all change it at the same moment. */
export const NO_SWAP = 'ERR SWAPDB is not allowed in cluster mode';

/** For a change that would happen at this node only. */
export function localOnly(command: string): string {
  return `ERR '${command}' would change replicated keys on this node only; nothing was changed`;
}

export const FLUSH_AT_MAJORITY =
  'ERR FLUSHALL and FLUSHDB are confirmed by a majority of the replicas, and this level asks for more; ' +
  'nothing was changed';

/** For the other changes of the whole cluster, such as FT.CREATE. */
export function atMajority(command: string): string {
  return `ERR '${command}' is confirmed by a majority of the replicas, and this level asks for more; nothing was changed`;
}

/** All queued commands are one change, and so have one level. */
export function levelOfExec(level: string): string {
  return `ERR the consistency level of a transaction is set on EXEC: use KV.WITH ${level} EXEC`;
}

export function tooManyReplicas(level: string, replicas: number): string {
  return `ERR level '${level}' asks for more replicas than the ${replicas} that the key has; nothing was done`;
}

/** The change was made, but is not known to have reached as many replicas as the level asks for. */
export function notEverywhere(level: string): string {
  return (
    'NOQUORUM the write was applied on a majority, ' +
    `but has not yet reached as many replicas as level '${level}' asks for`
  );
}

const NOT_UPGRADED =
  'ERR the node that coordinates this key runs an earlier release, which lacks this command; nothing was changed';

/** Why a change or a read was not done. `too-large`: a collection that this node does not have. */
export type Failure = 'no-quorum' | 'uncertain' | 'overloaded' | 'too-large' | 'unknown-command';

/** The error for a change. */
export function failureText(failure: Failure): string {
  if (failure === 'no-quorum') return NO_QUORUM;
  if (failure === 'unknown-command') return NOT_UPGRADED;
  if (failure === 'too-large') return TOO_LARGE_TO_READ;
  return failure === 'uncertain' ? UNCERTAIN : OVERLOADED;
}

/** The error for a read, which never leaves anything uncertain. */
export function readFailureText(failure: Failure): string {
  if (failure === 'too-large') return TOO_LARGE_TO_READ;
  return failure === 'overloaded' ? OVERLOADED : UNREAD;
}
