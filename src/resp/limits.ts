/** Every limit of the RESP server. Those with a name in redis.conf are in `SessionLimits`, the others are constants. */

/** A line (inline request, count or length) longer than this is refused. Redis: PROTO_INLINE_MAX_SIZE. */
export const LINE_MAX_BYTES = 64 * 1024;
/** Arguments per command, as in Redis 7.0 (INT_MAX). The query buffer limits what a client can really send. */
export const MULTIBULK_MAX_COUNT = 2 ** 31 - 1;
/** Arguments per command, and bytes per argument, before the client has authenticated. As in Redis. */
export const UNAUTHENTICATED_MAX_COUNT = 10;
export const UNAUTHENTICATED_MAX_BULK_BYTES = 16 * 1024;
/** Offsets of arguments have 32 bits, so no query buffer may grow beyond this, whatever is configured. */
export const QUERY_BUFFER_CEILING_BYTES = 2 ** 32 - 1;

/** A read of at least so many bytes is searched for keys; a shorter one is hardly more than one command. */
export const SCOUTED_MIN_BYTES = 128;
/** Most keys found by one such search; their records stay in the processor's L2 cache until they are used. */
export const SCOUTED_MAX_KEYS = 512;

/** While a command waits for the disk, the keys of this many later commands of its pipeline are read too. */
export const READ_AHEAD_KEYS = 32;

/** Input kept for a session that may not run commands now; above it the session stops reading. */
export const HELD_INPUT_MAX_BYTES = 64 * 1024;
/**
 * With `max-queue-wait` a session keeps up to this much, if the memory for requests allows it. The node can refuse only
 * what it has read, so a backlog in the operating system's buffers would outlast the overload.
 */
export const READ_AHEAD_MAX_BYTES = 1024 * 1024;

/** A session that waits for admission with no more input than this behind its command is a light client. */
export const LIGHT_INPUT_BYTES = 1024;
/** This many commands in a row that are no load, such as PING and INFO, run without waiting for admission. */
export const EXEMPT_COMMANDS = 16;

/** A command of at least this size keeps the buffer in which it was received. */
export const LARGE_REQUEST_BYTES = 1024 * 1024;
/**
 * Once one part in this many of a large argument has arrived, its buffer gets room for the announced length. The
 * operating system provides that memory only as it is filled.
 */
export const ANNOUNCED_SHARE = 32;

/** A streamed reply is sent in parts of this size, one per tick. */
export const STREAMED_PART_BYTES = 256 * 1024;

/** The first buffer of a session's output: enough for sixteen replies of 100 bytes. */
export const CHUNK_FIRST_BYTES = 4 * 1024;
/**
 * Output buffers double up to this size; further output goes to new chunks, so a long reply is copied at most twice.
 */
export const CHUNK_MAX_BYTES = 64 * 1024;
/** A bulk string of at least this size gets a chunk of exactly its size. */
export const OWN_CHUNK_BULK_BYTES = 32 * 1024;

/**
 * A session with more unsent output than this runs no command and does not read until the client has received some.
 * It is large because blocking clients send a whole pipeline before they read the first reply: if the replies
 * exceeded the limit, client and server would wait for each other.
 */
export const OUTPUT_HIGH_WATER_BYTES = 128 * 1024 * 1024;
/**
 * When the output of all sessions together exceeds this, the lower limit applies to each, so that the total stays
 * bounded. With a small memory budget, the total is a multiple of the memory for requests instead.
 */
export const OUTPUT_TOTAL_HIGH_WATER_BYTES = 256 * 1024 * 1024;
export const OUTPUT_TOTAL_MEMORY_FACTOR = 3;
export const OUTPUT_CROWDED_HIGH_WATER_BYTES = 256 * 1024;
/**
 * A client that is not read from, and has received nothing for this long, is closed: an error instead of an endless
 * wait.
 */
export const OUTPUT_STALL_SECONDS = 60;

/** Buffers kept for reuse: powers of two between these sizes, up to a total. */
export const POOL_SMALLEST_BYTES = 1024;
export const POOL_LARGEST_BYTES = 256 * 1024;
export const POOL_MAX_BYTES = 32 * 1024 * 1024;

/** A closing connection is destroyed if nothing was sent for this long and the client has not closed its side. */
export const CLOSE_GRACE_SECONDS = 10;
/** How often idle clients and soft output limits are checked. */
export const SWEEP_INTERVAL_MS = 1000;

/** `client-output-buffer-limit` of one class; 0 is no limit. */
export interface OutputLimit {
  readonly hardBytes: number;
  readonly softBytes: number;
  readonly softSeconds: number;
}

export type OutputClass = 'normal' | 'pubsub';

/** The limits that CONFIG SET may change while clients are connected; read at each use. */
export interface SessionLimits {
  /** `proto-max-bulk-len`. */
  protoMaxBulkBytes: number;
  /** `client-query-buffer-limit`. */
  queryBufferBytes: number;
  /** `client-output-buffer-limit`. */
  output: Readonly<Record<OutputClass, OutputLimit>>;
  /** `timeout`; 0 is never. */
  idleTimeoutSeconds: number;
  /** `max-queue-wait`; 0 is no limit. */
  maxQueueWaitMs: number;
  /** The part of `memory-budget` for requests and replies. */
  memoryBytes: number;
}

/** Redis's defaults. */
export function defaultSessionLimits(): SessionLimits {
  return {
    protoMaxBulkBytes: 512 * 1024 * 1024,
    queryBufferBytes: 1024 * 1024 * 1024,
    output: {
      normal: { hardBytes: 0, softBytes: 0, softSeconds: 0 },
      pubsub: { hardBytes: 32 * 1024 * 1024, softBytes: 8 * 1024 * 1024, softSeconds: 60 },
    },
    idleTimeoutSeconds: 0,
    maxQueueWaitMs: 0,
    memoryBytes: Infinity,
  };
}
