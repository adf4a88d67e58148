/**
 * The time limits of leases, in milliseconds, each with its reason. None of them matters for safety, which rests on
 * ballots (docs/design/lease.md). A wrong value costs speed, or delays the recovery from a failure.
 *
 * A wait for another node ends as soon as that node is late, which measured round trips decide (late-peers.ts). The limits
 * here apply only to a node that answers promptly and yet does not finish, or to a lost notice.
 *
 * How long a request waits for a journal at a replica is decided one layer below, in replica/waiting-line.ts.
 */

export const LEASE_LIMITS = {
  // --- when a lease is wanted (lease-demand.ts) ---

  /** Transactions count as frequent while the gaps between them are shorter than this. */
  maxGapMs: 1_000,
  /** A lease without a transaction for this long is closed, so that plain writes can use the fast path again. */
  idleMs: 5_000,
  /**
   * The initial pause before a node tries again to acquire a lease that failed to open or was revoked. The pause
   * doubles with each revocation.
   */
  minBackoffMs: 100,
  /** The longest pause between two attempts to acquire a lease. A lease that lasts this long resets the backoff. */
  maxBackoffMs: 10_000,

  // --- opening (lease-core.ts) ---

  /**
   * Before a lease opens, each replica waits for its writes in flight to end. This is the limit on that wait. New
   * writes queue meanwhile, so it must be short.
   */
  drainMs: 30,
  /**
   * How long a replica holds its writes back for a node that is acquiring a lease. That node normally ends the hold
   * earlier with RELEASE, which a broken connection may lose.
   */
  holdMs: 240,
  /**
   * How long a replica may spend computing a slot's Merkle hashes before it answers a request for their digest (SAME).
   * Writes queue meanwhile.
   */
  hashWaitMs: 50,
  /** How long a message waits for the topology of its sender (later-epochs.ts). */
  epochWaitMs: 30,
  /**
   * The timeout of the requests that a node sends to the other replicas to acquire a lease (HOLD and SAME). It is a
   * little above the 400 ms after which a silent peer counts as unhealthy.
   */
  requestTimeoutMs: 500,
  /** How long each step may take that repairs differing rows (opening-repair.ts). Writes queue meanwhile. */
  repairMs: 100,
  /** After a repair that has not led to a lease, the node attempts none for this long. */
  repairPauseMs: 1_000,
  /** The deadline of a write that opens or closes a journal. It leaves room for retries after ballot conflicts. */
  journalWriteMs: 2_000,

  // --- while a lease is open (lease-core.ts, leaseholder.ts, leases.ts) ---

  /** How often the leaseholder checks that the lease is still worth having. */
  reviewMs: 1_000,
  /**
   * The leaseholder does not check whether a lease is worth keeping until it is this old. At first, transactions that
   * began before the lease are still finishing with two-phase commit. Their locking and unlocking would count as
   * single-key writes, and too many of those make a wide lease close.
   */
  minAgeMs: 2_000,
  /**
   * How long the leaseholder waits for its own replica to accept a chosen entry. The replica may be reading its disk.
   */
  ownReplicaMs: 100,
  /**
   * How long a transaction waits in the leaseholder's queue for a locked key. After that it falls back to two-phase
   * commit, which queues for the lock. The locks of a late or dead node are resolved earlier.
   */
  lockWaitMs: 100,
  /**
   * The pause before a forwarded write is passed on to the leaseholder. Two nodes may briefly disagree on who the
   * leaseholder is, and would otherwise pass the write back and forth at full speed.
   */
  passOnMs: 1,
  /** The longest that a small parcel or round waits for the senders of the one before it (commit-delay.ts). */
  commitDelayMs: 8,
  /** How long a node relays to a lease that it has only heard of, after the last sign of it (heard-leases.ts). */
  heardMs: 500,

  // --- commit notices (chosen-notices.ts) ---

  /**
   * How long the leaseholder waits before it tells the other replicas that a small entry is chosen. If another entry
   * follows in that time, it carries the news, which saves a message. It outlasts the commit delay.
   */
  noticeDelayMs: 10,
  /**
   * Once a read at another replica has had to wait to learn that an entry is chosen, the leaseholder announces chosen
   * entries without delay for this long.
   */
  promptNoticesMs: 1_000,
  /**
   * While reads at a replica keep waiting to learn that entries are chosen, it reminds the leaseholder at this
   * interval. The interval is well below `promptNoticesMs`, so that the leaseholder does not resume delaying its
   * announcements in between.
   */
  awaitedRepeatMs: 250,

  // --- closing (leases.ts, lease-revoker.ts) ---

  /** How long a former leaseholder passes writes on to their coordinators. Other nodes learn of the end only later. */
  handBackMs: 400,
  /** How long a read waits for the outcome of a prompt leaseholder's entry, before it asks for the lease to end. */
  entryWaitMs: 100,
  /** How long a prompt leaseholder has to close its journal on request before the requesting node closes it. */
  revokeAfterMs: 30,
  /**
   * The deadline of a revocation's write to the journal. It doubles with each failure, up to `journalWriteMs`. Only between
   * two writes can the revoker notice that a new lease has opened, whose rounds its retries would outbid.
   */
  revocationWriteMs: 50,
  /**
   * The shortest pause between two revocations of one journal. The pause doubles each time that a revocation finds the
   * journal closed already.
   */
  minRevokePauseMs: 50,
  /** The longest pause between two revocations of one journal. */
  maxRevokePauseMs: 1_000,
  /** How long a stopping node waits for the outcome of its pending entries. */
  shutdownMs: 200,
} as const;

/**
 * Each of these limits grows by this many patiences with the slowest prompt replica (`limitMs` in lease-deps.ts). So they
 * follow distance and load. With fixed limits, a cluster that two-phase commit overloads would never get its lease.
 */
export const PATIENCES = {
  /** A write in flight may need a PREPARE and an ACCEPT. */
  drainMs: 2,
  /** The acquiring node finishes its own writes, gets the answers to HOLD, and opens the journal. */
  holdMs: 6,
  /** A replica finishes its writes in flight before it answers HOLD. */
  requestTimeoutMs: 3,
  /**
   * The request to give up the lease (WANTED) must reach the leaseholder, which finishes the write
   * in flight and then closes the journal.
   */
  revokeAfterMs: 3,
  /** A write needs a PREPARE and an ACCEPT, and its first ballot is often too low. */
  revocationWriteMs: 3,
  /** A no-op write needs a PREPARE and an ACCEPT, and may have to send a whole collection. */
  repairMs: 3,
  /** The leaseholder needs the votes, and its notice must arrive. */
  entryWaitMs: 1,
  /**
   * The two-phase commits that were queued when the lease opened must all end: a batch, the next, and its locks in advance. Each
   * transaction that gives up earlier joins them, and keeps the key locked for the others.
   */
  lockWaitMs: 8,
} as const;
