/**
 * The time limits of leases, in milliseconds, each with its reason. None of them matters for safety, which rests on
 * ballots (docs/design/lease.md). A wrong value costs speed, or delays the recovery from a failure.
 *
 * How long a request waits for a journal at a replica is decided one layer below, in owner/waiting-line.ts. The
 * cooldown after a transfer is among the `thresholds` of lease-demand.ts, because simulations change it.
 */

export const LEASE_LIMITS = {
  // --- when a lease is wanted (lease-demand.ts) ---

  /** Transactions count as frequent while the gaps between them are shorter than this. */
  maxGapMs: 1_000,
  /** A lease without a transaction for this long is closed, so that plain writes can use the fast path again. */
  idleMs: 5_000,
  /** The pause before the next attempt after a lease failed to open or was revoked. It doubles with each revocation. */
  minBackoffMs: 100,
  /** The longest such pause. A lease that has lasted this long resets the backoff. */
  maxBackoffMs: 10_000,

  // --- opening (lease-core.ts) ---

  /** How long a node waits for its writes in flight to end. New writes queue meanwhile, so this must be short. */
  drainMs: 50,
  /** How long a replica holds its writes back if RELEASE does not arrive, because the candidate may have died. */
  holdMs: 300,
  /** How long a replica delays its answer to SAME while it computes the hashes of a slot. Writes queue meanwhile. */
  hashWaitMs: 50,
  /** The timeout of HOLD and SAME requests, a little above the 400 ms after which a silent peer counts as unhealthy. */
  requestTimeoutMs: 500,
  /** The deadline of a write that opens or closes a journal. It leaves room for retries after ballot conflicts. */
  journalWriteMs: 2_000,

  // --- while a lease is open (lease-core.ts, leaseholder.ts, leases.ts) ---

  /** How often the leaseholder checks that the lease is still worth having. */
  reviewMs: 1_000,
  /**
   * A younger lease is not reviewed. Transactions that began before it still finish with locks, and their steps would
   * count as plain writes.
   */
  minAgeMs: 2_000,
  /** How long a chosen entry waits for the leaseholder's own replica, which may be reading its disk. */
  ownReplicaMs: 100,
  /**
   * How long a transaction waits in the queue for a locked key. It then continues with two-phase commit, which can
   * remove the locks of a dead node and needs most of the transaction's time for that.
   */
  lockWaitMs: 100,
  /**
   * The pause before a forwarded write is passed on to the leaseholder. Two nodes may disagree briefly on who that is.
   */
  passOnMs: 1,

  // --- commit notices (chosen-notices.ts) ---

  /** How long the notice of a small entry waits for the next entry, which would make the notice unnecessary. */
  noticeDelayMs: 2,
  /** For how long notices are sent without delay after a read has had to wait for one. */
  promptNoticesMs: 1_000,
  /** How often a replica repeats that reads are waiting. It is well below `promptNoticesMs`, so there is no gap. */
  awaitedRepeatMs: 250,

  // --- closing (leases.ts, lease-revoker.ts) ---

  /** How long a leaseholder has to close its journal on request before the requesting node closes it. */
  revokeAfterMs: 60,
  /** The pause between two revocations of one journal. It doubles while the journal is found closed already. */
  minRevokePauseMs: 50,
  /** The longest such pause. */
  maxRevokePauseMs: 1_000,
  /** How long a stopping node waits for other leaseholders to close their journals. */
  shutdownMs: 200,
} as const;
