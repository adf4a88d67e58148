/**
 * The numbers of the methods that the bus itself sends, or treats specially. All methods are described with rpc.ts, and
 * listed in docs/design/messages.md.
 */

export { METHOD_BUSY } from './bus-core.ts';

export const busMethod = {
  PING: 1,
  /** Apart from the bus's own methods, only this one may cross clusters. */
  JOIN: 4,
  CLUSTER: 5,
  RELAY: 13,
  RELAYED: 14,
  /** The requests of one tick travel as a batch, as do those of FORWARD. */
  REPLICA: 16,
  FORWARD: 17,
  TAKES_DIRECT: 38,
  IDLE: 152,
  CLAIM: 176,
  COMMIT: 177,
  EVALUATE: 178,
  BATCH_EVENTS: 179,
  /** Runs the commands of a batch at the only replica of their keys, which passes the rest on to the next. */
  CHAIN: 180,
} as const;

/** The method of a successful answer. */
export const METHOD_ANSWERED = 0;

/** The method of the answer to a request that was refused or failed. The payload is the reason, in UTF-8. */
export const METHOD_FAILED = 0xfffe;
