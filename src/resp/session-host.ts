/** What the RESP server and its sessions know of each other. */

import type { Admission } from './admission.ts';
import type { BufferPool } from './buffer-pool.ts';
import type { ClientTraffic, ConnectionCounters } from '../dispatch/client-connection.ts';
import type { SessionLimits } from './limits.ts';

/** What sessions share; the server's side. */
export interface SessionHost {
  readonly pool: BufferPool;
  readonly limits: SessionLimits;
  readonly admission: Admission;
  readonly stats: ClientTraffic;
  /** Seconds since the server started, in whole sweeps. */
  readonly nowSeconds: number;
  /** Milliseconds on the monotonic clock. */
  nowMs(): number;
  /** Input above which a halted session stops reading. */
  heldInputBytes(): number;
  /** Unsent output above which a session is throttled. */
  highWaterBytes(): number;
  /** Unsent output has changed by so many bytes. */
  outputGrew(bytes: number): void;
  /** There is output: flush it at the end of the tick. */
  hasOutput(session: AnySession): void;
  /** Why a session was closed by the server. */
  closedByLimit(session: AnySession, reason: string): void;
  brokenProtocol(session: AnySession, error: string): void;
  /** The rest of a streamed reply could not be read. */
  brokenStream(session: AnySession, cause: string): void;
  /** The session has sent all its output, and waits only for its client to close the connection. */
  lingers(session: AnySession): void;
  ended(session: AnySession): void;
}

/** A session, whatever the layer above keeps for a client. */
export interface AnySession {
  readonly peer: string;
  /** Flags of the server: waits for the end of the tick; has output that waits for durability. */
  isListed: boolean;
  isWaiting: boolean;
  flush(durableSequence: number): boolean;
  sweep(nowSeconds: number): void;
  /** Lets the running command finish, sends its reply, closes. */
  closeAfterReply(): void;
  close(): void;
  counters(): ConnectionCounters;
}
