/** A connection as commands see it: what the RESP server (resp/session.ts) provides. */

import type { Reply } from '../commands/reply.ts';

/** `off`: no replies at all. `skip`: not the reply of the next command. As CLIENT REPLY. */
export type ReplyMode = 'on' | 'off' | 'skip';

/** What kind of port a connection came by. */
export interface PortKind {
  readonly isTls: boolean;
  /** Here the node is one shard of a Redis Cluster: see dispatch/cluster/shard.ts. */
  readonly isShard: boolean;
}

export const PLAIN_PORT: PortKind = { isTls: false, isShard: false };

/** A connection as the RESP server provides it (resp/session.ts). */
export interface ClientConnection {
  readonly portKind: PortKind;
  /** `address:port` of the client and of this node. */
  readonly peer: string;
  readonly local: string;
  /** The names in the valid certificate that the client has shown. */
  readonly certificate?: { readonly CN: string | undefined; readonly URI: string | undefined } | undefined;
  /** Whether a reply may be a `StreamedBulk`. */
  readonly takesStreams?: boolean;
  /** Whether input has arrived behind the running command. */
  readonly hasMoreInput?: boolean;
  /** How long the latest command has waited before it started. Only a connection over the network has it. */
  queuedUs?: number;
  /** Encodes a part of a long reply ahead of time. Only a connection that speaks RESP has it. */
  readonly encode?: (replies: readonly Reply[], protocol: 2 | 3) => Uint8Array[];
  /** Applies from the next reply on, including that of the running command. */
  setProtocol(protocol: 2 | 3): void;
  /** Until this is set, the client is limited to ten arguments per command and 16 KiB per argument. */
  authenticated: boolean;
  readonly replyMode: ReplyMode;
  /** Applies to the reply of the running command too, as CLIENT REPLY wants it; `skip` is for the next one. */
  setReplyMode(mode: ReplyMode): void;
  /** Which `client-output-buffer-limit` applies: `pubsub` for a subscriber. */
  outputClass: 'normal' | 'pubsub';
  /** Exempt from `timeout`: subscribers, MONITOR. */
  idleExempt: boolean;
  /**
   * The running command waits for more than the disk: for other clients or for time (BLPOP, WAITAOF). If the
   * client closes its sending side, or has done so, it counts as gone. Setting this also calls `park`. The reply resets it.
   */
  isBlocked: boolean;
  /** Whether the client has closed its sending side. It may still read. Only a connection over the network has it. */
  readonly isInputOver?: boolean;
  /** Tells admission control that the running command waits for other clients or for time, and so is no load. */
  park(): void;
  /** Neither closed nor about to be. */
  readonly isOpen: boolean;
  /**
   * Sends something that is not a reply (pushes, MONITOR lines) between replies, whatever the reply mode; in RESP2 as an
   * array. `sequence`: what must be durable before it leaves, as with `CommandPort.sequenceToAwait`.
   */
  push(reply: Reply, sequence?: number): void;
  /** Like `push`, but after the replies to all requests so far, except that of a blocked command. */
  pushBehind(reply: Reply): void;
  /** Runs no further command, and closes once the reply of the running one has been sent. */
  closeAfterReply(): void;
  /** Closes once the replies so far are sent, and drops those in progress. Only a connection over the network has it. */
  hangUp?(): void;
  /** Closes without sending what is unsent. `CommandPort.closed` is called soon, not now. */
  close(): void;
  /** Stops and restarts reading and running commands, except for the running one (CLIENT PAUSE). */
  pauseReading(): void;
  resumeReading(): void;
  counters(): ConnectionCounters;
}

/** The counters of CLIENT LIST. In bytes, except for the last two. */
export interface ConnectionCounters {
  /** Input received and not yet run, and the room left in its buffer. */
  queryBuffer: number;
  queryBufferFree: number;
  /** Output not yet handed over in the current chunk (obl), in sealed chunks (omem), and the number of these (oll). */
  outputBuffer: number;
  outputMemory: number;
  outputChunks: number;
  bytesIn: number;
  bytesOut: number;
  /** Commands started but not answered: 0 or 1. */
  pending: number;
  idleSeconds: number;
}

/** What the RESP server has counted, since the start or CONFIG RESETSTAT; sizes in bytes. */
export class ClientTraffic {
  connectionsReceived = 0;
  connectionsRejected = 0;
  bytesIn = 0;
  bytesOut = 0;
  /** Times that something was read from a connection, and written to one. */
  reads = 0;
  writes = 0;
  /** Closed because of `timeout`, or a limit of the query or output buffer. */
  closedByLimit = 0;
  protocolErrors = 0;
  /** Times that a connection was queued by admission control, and commands that it refused. */
  admissionWaits = 0;
  commandsShed = 0;
  /** Set by the RESP server. It has no initial value, so a reset of the counters keeps it. */
  admission?: AdmissionState;
}

/** The present state of admission control (resp/admission.ts). */
export interface AdmissionState {
  /** Connections that wait for their turn. */
  readonly waiting: number;
  /** Commands that wait for other nodes or for the disk, and how many of them the node admits. */
  readonly inFlight: number;
  readonly window: number;
}
