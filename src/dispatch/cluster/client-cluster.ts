/**
 * The state of one client connection in a cluster.
 *
 * Invariant: the session token covers every version that the connection has seen. Until the token is created, two
 * fields stand in for it. `highest` is an upper bound on all versions seen, and `highestWeak` on those that a majority
 * of replicas may lack.
 */

import type { Level } from '../../repl/coordinator/level.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { SessionToken } from '../../repl/eventual/session-token.ts';
import { compareVersions, maxVersion, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';

/**
 * The order in which a connection's pipelined commands take effect. With `all`, each command takes effect after the
 * previous command. With `slot`, a command takes effect after the previous command in the same slot, as in Redis
 * Cluster.
 */
export type Order = 'all' | 'slot';

/** How many of the connection's most recent writes WAIT checks at the replicas. */
const WRITES_KEPT = 16;

/** A key that a transaction has written. The version of the write is unknown until WAIT looks it up. */
export interface CommittedWrite {
  readonly row: RowName;
  version: Version | undefined;
}

export class ClientCluster {
  /** The consistency level set by KV.LEVEL. If undefined, the key's policy or the server's default applies. */
  level: Level | undefined = undefined;
  /** The consistency level for the next command only, set by KV.WITH. */
  once: Level | undefined = undefined;
  /** Whether a command has run at a level that may need no majority. */
  hasUsedWeakLevel = false;
  /**
   * The client is treated as `redis-cli --cluster` until its count of commands exceeds this number (shard.ts).
   */
  toolUntil = 0;
  /**
   * The position of an INFO without arguments among the connection's commands, counted from 1, or 0 if there was none.
   * It helps to recognise kinds of client, such as `redis-cli --cluster` (shard.ts).
   */
  infoAt = 0;
  /** The order of pipelined commands, set by KV.ORDER. If undefined, the default of the port or the server applies. */
  order: Order | undefined = undefined;
  /** The number of commands in the connection's lines (routing/pipeline/) that are not answered yet. */
  count = 0;
  private token: SessionToken | undefined = undefined;
  /**
   * The highest version that the connection has read or written. It is kept only until the session token is created.
   */
  private highest: Version = ZERO_VERSION;
  private highestWeak: Version = ZERO_VERSION;
  /** Recent writes, oldest first. The list is trimmed when it reaches twice `WRITES_KEPT`. */
  private writes: { readonly row: RowName; readonly version: Version }[] = [];
  /** Likewise, for transactions. */
  private commits: CommittedWrite[] = [];

  /**
   * The number of writes since WAITAOF last found all writes fsynced on a majority. It is Infinity after a write that
   * cannot be recorded in `writes`, such as a transaction.
   */
  private unsynced = 0;
  /** Whether a write that WAITAOF has not yet found fsynced was made at a level below quorum. */
  hasWeakWrites = false;
  /**
   * Whether WAITAOF has found all writes fsynced on a majority. The next write then resets `unsynced` and
   * `hasWeakWrites`.
   */
  private isSynced = false;

  /** The level that the client has chosen for the current command, if any. */
  get named(): Level | undefined {
    return this.once ?? this.level;
  }

  /** Resets the connection's state. Commands in flight are not affected. */
  reset(): void {
    this.level = undefined;
    this.order = undefined;
    this.token = undefined;
    this.highest = ZERO_VERSION;
    this.highestWeak = ZERO_VERSION;
    if (this.writes.length > 0 && !this.isSynced) this.noteUnlistedWrite();
    this.writes = [];
    this.commits = [];
  }

  /** The session token. It is created on first use. */
  get session(): SessionToken {
    return this.token ?? this.startSession();
  }

  /**
   * Returns the session token if the level is `session`, where a read must be at least as new as the token. Returns
   * undefined for other levels.
   */
  sessionAt(level: Level): SessionToken | undefined {
    return level.name === 'session' ? this.session : undefined;
  }

  /**
   * Creates the session token from the versions that the connection has seen so far. Requires: there is no token yet.
   */
  private startSession(): SessionToken {
    const token = new SessionToken();
    token.raiseFloor(this.highestWeak, true);
    token.raiseFloor(this.highest, false);
    this.token = token;
    return token;
  }

  /** Sets the level of all following commands. Undefined restores the key's policy or the server's default. */
  choose(level: Level | undefined): void {
    this.level = level;
    if (level?.name === 'session' && this.token === undefined) this.startSession();
  }

  /** Records that the client has read this version. `isWeak` means that a majority of replicas may lack it. */
  noteRead(row: RowName, version: Version, isWeak: boolean): void {
    if (this.token !== undefined) this.token.note(row, version);
    else {
      if (compareVersions(version, this.highest) > 0) this.highest = version;
      if (isWeak && compareVersions(version, this.highestWeak) > 0) this.highestWeak = version;
    }
  }

  /**
   * Records in the session that the client has read some keys at quorum. It is not known which keys, only that none had
   * a version above this one.
   */
  noteSeen(version: Version): void {
    if (this.token !== undefined) this.token.raiseFloor(version, false);
    else this.highest = maxVersion(this.highest, version);
  }

  /** Whether the session keeps the version of each key, so that `noteRead` needs the key. */
  get hasToken(): boolean {
    return this.token !== undefined;
  }

  noteWrite(row: RowName, version: Version, isWeak: boolean): void {
    this.noteRead(row, version, isWeak);
    this.countWrites(1);
    if (isWeak) this.hasWeakWrites = true;
    if (this.writes.push({ row, version }) === 2 * WRITES_KEPT) this.writes = this.writes.slice(WRITES_KEPT);
  }

  /**
   * Records a key that a transaction has written. `locked` may be the version under which the key was locked. That is
   * enough for the session, because any state that replaces the locked one is newer, but not for WAIT.
   */
  noteCommit(row: RowName, locked: Version): void {
    this.noteRead(row, locked, false);
    if (this.commits.push({ row, version: undefined }) === 2 * WRITES_KEPT) this.commits = this.lastCommits();
  }

  lastCommits(): CommittedWrite[] {
    return this.commits.slice(-WRITES_KEPT);
  }

  /** Records a write whose keys and versions are not known here, such as a transaction. */
  noteUnlistedWrite(): void {
    this.countWrites(Infinity);
  }

  /**
   * Whether WAITAOF must wait for a write that is missing from `lastWrites`, such as a transaction or an older write.
   */
  get hasUnlistedWrites(): boolean {
    return this.unsynced > WRITES_KEPT;
  }

  /** Records that all writes so far are fsynced on a majority of their replicas. */
  noteSynced(): void {
    this.isSynced = true;
  }

  private countWrites(count: number): void {
    if (this.isSynced) {
      this.isSynced = this.hasWeakWrites = false;
      this.unsynced = 0;
    }
    this.unsynced += count;
  }

  /** Returns the most recently written keys, each with its highest version. */
  lastWrites(): ReadonlyMap<RowName, Version> {
    const rows = new Map<RowName, Version>();
    for (const { row, version } of this.writes.slice(-WRITES_KEPT))
      rows.set(row, maxVersion(version, rows.get(row) ?? ZERO_VERSION));
    return rows;
  }
}
