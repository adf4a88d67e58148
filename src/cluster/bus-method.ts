/**
 * What nodes ask one another: the methods of requests and notices on the bus, and the answers of requests that were
 * not carried out. A number is never reused.
 */

export { METHOD_BUSY } from './bus-core.ts';

export const busMethod = {
  /** Used by the bus itself: is the peer alive? */
  PING: 1,
  SWIM: 2,
  TOPOLOGY_GET: 3,
  /** A node asks to become a member. The only method, besides the bus's own, between nodes of different clusters. */
  JOIN: 4,
  /** Used by the bus itself, a notice: this node now belongs to another cluster than its HELLO said. */
  CLUSTER: 5,
  /** A request of the topology's register to a voter: owner-codec.ts. */
  TOPOLOGY_ASK: 6,
  /** A request of a register to an owner of the row: owner-codec.ts. */
  OWNER: 16,
  FORWARD: 17,
  MOVE: 18,
  LIST: 19,
  COUNT: 20,
  /** A notice with a message for subscribers: run/pubsub/pubsub-feed.ts. */
  PUBLISH: 22,
  /** Notices: a node wants to hear of changes of rows, and is told of one: repl/feeds/row-interest.ts. */
  WANT_ROWS: 23,
  ROW_CHANGED: 24,
  /** An owner that may have forgotten writes asks the others: repl/recovery/slot-recovery.ts. */
  RECALL: 25,
  /** A node's subscriptions: run/pubsub/pubsub-survey.ts. */
  SURVEY: 26,
  /** Rows that every node follows have changed: read them again, then answer: run/cluster/system-rows.ts. */
  REREAD: 27,
  /** A node asks to be told of all rows that are written, and a notice of some: repl/feeds/change-feed.ts. */
  FOLLOW: 28,
  ROWS_WRITTEN: 29,
  /** An owner copies a large collection from another one: repl/owner/copy-source.ts. */
  COPY: 30,
  /** How many rows does the asker lack, as far as this node knows? repl/repair/owed-rows.ts */
  LACKING: 31,
  /** Scripts that other nodes have: run/scripts/script-exchange.ts. */
  SCRIPTS: 32,
  /** Can the member connect to this port of the asker? node/shard-reach.ts */
  REACH: 33,
  /** A node that starts tells of its run: is a later one known? repl/recovery/known-runs.ts */
  RUN: 34,
  /** What an owner has in a slot, as hashes: repl/repair/tree-answers.ts */
  TREE: 35,
  /** Owners agree that deleted rows may be removed: repl/purge/purge.ts */
  PURGE: 36,
  /** Rows of a slot that change together: repl/lease/leases.ts */
  JOURNAL: 37,
  /** Identifies a release that announces no capabilities. Request and answer are empty: cluster/capabilities.ts */
  TAKES_DIRECT: 38,
  /** LIST or COUNT with the locked rows, for clients: repl/owner/client-lists.ts */
  CLIENT_LIST: 44,
  /** What became of a forwarded write: repl/forwarding/outcomes.ts. */
  OUTCOME: 45,
  /** A write has lost to one that the asked node made during a partition: repl/eventual/lost-writes.ts */
  LOST_WRITE: 46,
  /** As RECALL, without waiting for journals: repl/owner/recall-message.ts */
  RECALL_HELD: 48,
  /** A notice of how far a node has written: repl/recovery/write-progress.ts */
  PROGRESS: 57,
  /** The key that a cursor of SCAN stands for: run/cluster/scan-cursors.ts */
  CURSOR: 50,
  /** Fsync your log, for WAITAOF: run/cluster/synced-copies.ts */
  SYNC: 60,
} as const;

/** Method of a normal answer. */
export const METHOD_ANSWERED = 0;

/** Method of the answer "refused or failed"; the payload is a text (UTF-8). */
export const METHOD_FAILED = 0xfffe;
