/**
 * The methods of requests and notices on the bus. docs/design/messages.md lists the sender, the receiver and the first
 * release of each. A number is never reused, so the gaps stay unused too.
 */

export { METHOD_BUSY } from './bus-core.ts';

export const busMethod = {
  /** A heartbeat, or a measurement of the round trip. The bus handles it itself. */
  PING: 1,
  /** Gossip and failure detection. */
  SWIM: 2,
  /** Fetches the topology document. */
  TOPOLOGY_GET: 3,
  /** A node asks to become a member. Apart from the bus's own methods, only this one may cross clusters. */
  JOIN: 4,
  /** The sender has joined another cluster since its HELLO. The bus handles it itself. */
  CLUSTER: 5,
  /** A PREPARE or ACCEPT of the topology document, sent to a voter. */
  TOPOLOGY_ASK: 6,
  /** A PREPARE, ACCEPT or READ of a row, sent to a replica. */
  REPLICA: 16,
  /** Asks another node to run a command or a transaction. */
  FORWARD: 17,
  /** A step of moving a slot, sent to a replica. */
  MOVE: 18,
  /** Lists a replica's rows in some slots. */
  LIST: 19,
  /** Counts a replica's rows in some slots. */
  COUNT: 20,
  /** A pub/sub message for the receiver's subscribers. */
  PUBLISH: 22,
  /** Subscribes to changes of rows on which clients are blocked. */
  WANT_ROWS: 23,
  /** Reports a change to a subscriber of WANT_ROWS. */
  ROW_CHANGED: 24,
  /** A recovering replica fetches writes that it may have lost. */
  RECALL: 25,
  /** Asks for the receiver's pub/sub subscriptions. */
  SURVEY: 26,
  /** Asks the receiver to reload cluster-wide state, such as ACL users, before it answers. */
  REREAD: 27,
  /** Subscribes to all rows that the receiver writes, for client-side caching. */
  FOLLOW: 28,
  /** Reports written rows to a subscriber of FOLLOW. */
  ROWS_WRITTEN: 29,
  /** Fetches a part of a large collection from another replica. */
  COPY: 30,
  /** Asks how many rows the receiver still has to deliver to the sender. */
  LACKING: 31,
  /** Loads or fetches Lua scripts. */
  SCRIPTS: 32,
  /** Asks whether the receiver can connect to the sender's shard port. */
  REACH: 33,
  /** A starting node asks whether the receiver has seen a later run of it, which would reveal a rollback. */
  INCARNATION: 34,
  /** Fetches Merkle tree hashes of a replica's slots. */
  TREE: 35,
  /** A step of the agreement that tombstones may be removed. */
  PURGE: 36,
  /** The messages of leases. */
  LEASE: 37,
  /** Identifies a release that announces no capabilities (capabilities.ts). Request and answer are empty. */
  TAKES_DIRECT: 38,
  /** A LIST or COUNT for a client, whose answer also names the locked rows. */
  CLIENT_LIST: 44,
  /** Carries what is needed to find out whether a forwarded write took effect. */
  OUTCOME: 45,
  /** Reports a write that lost to one of the receiver's during a partition. */
  LOST_WRITE: 46,
  /** A RECALL that does not wait for open journals. */
  RECALL_HELD: 48,
  /** Looks up the key at which a SCAN cursor continues. */
  CURSOR: 50,
  /** Reports how far the sender has written its log. */
  PROGRESS: 57,
  /** Asks the receiver to fsync its log, for WAITAOF. */
  SYNC: 60,
  /** Asks a replica for its matches of a query. */
  SEARCH: 64,
  /** Asks which of the rows that the sender subscribes to with WANT_ROWS have been written. */
  CHECK_ROWS: 67,
  /** Sends a part of a large new value to a replica. */
  UPLOAD: 70,
  /** Fetches a part of a long string in the reply to a forwarded read. */
  STREAM: 71,
  /** Asks a survivor whether it reaches the members of a lost data centre, or to fence them. */
  LOST_CENTRE: 80,
  /** Lets the nodes of a centre prove the floor of linked keys, and report on its links. */
  LINK: 92,
  /** The progress of rebalancing, which the rebalancer announces, and tells a member that asks. */
  REBALANCE: 104,
  /** Asks a replica how many bytes some slots hold. */
  SLOT_SIZES: 105,
  /** Runs the commands of a user of the web console on another member. */
  CONSOLE: 112,
  /** Exchanges what two members' configuration and data say about eviction. */
  EVICTION_STATUS: 116,
  /** Asks the coordinator of some keys to evict them. */
  EVICT: 117,
  /** Tells a replica which of its keys clients have used. */
  KEY_USES: 118,
  /** Tells the sender of a forwarded transaction which of its rows are contended or large. */
  AFFINITY: 120,
  /** Directs the replica from whose snapshot a move fills a new replica. */
  BULK_COPY: 128,
  /** Carries rows of such a snapshot to the new replica. */
  BULK_PART: 129,
  /** Passes a keyspace notification on to another shard of the same machine. */
  KEY_EVENT: 148,
  /** Agrees on closing a connection that is no longer used. */
  IDLE: 152,
  /** Keeps a publishing node informed of the receiver's subscriptions. */
  INTEREST: 153,
  /** Tells a neighbour which versions of the users and the index catalog the sender has. */
  SYSTEM_STAMPS: 154,
  /** Asks a member that is about to be removed to take no more writes that only it would store. */
  LEAVE: 168,
  /** Reads and claims the keys of a batch of pipelined commands. */
  CLAIM: 176,
  /** Accepts the writes of a batch, and releases its claims. */
  COMMIT: 177,
  /** Runs commands of a batch on the receiver's copy of a large collection, without storing the result. */
  EVALUATE: 178,
  /** Asks the coordinator of some keys to publish the keyspace events of a batch. */
  BATCH_EVENTS: 179,
  /** Runs the commands of a batch at the only replica of their keys, which passes the rest on to the next. */
  CHAIN: 180,
} as const;

/** The method of a successful answer. */
export const METHOD_ANSWERED = 0;

/** The method of the answer to a request that was refused or failed. The payload is the reason, in UTF-8. */
export const METHOD_FAILED = 0xfffe;
