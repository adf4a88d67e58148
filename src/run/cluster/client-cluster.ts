/**
 * Per-connection state in a cluster.
 *
 * Invariant: what the session has seen is in its token. Before there is one it is at most `highest`; the part that fewer
 * owners than a majority may have is at most `highestWeak`.
 */

import type { Level } from '../../repl/coordinator/level.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { SessionToken } from '../../repl/eventual/session-token.ts';
import { compareVersions, maxVersion, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { type Order, PipelineOrder } from './pipeline-order.ts';

/** Recent writes that WAIT asks for. */
const WRITES_KEPT = 16;

export class ClientCluster {
  /** Set by KV.LEVEL; undefined: the key's policy or the server decides. */
  level: Level | undefined = undefined;
  /** Set by KV.WITH for the next command. */
  once: Level | undefined = undefined;
  /** Up to this command it is a tool that asks every node, whatever port it has come by; 0: it is none. See shard.ts. */
  toolUntil = 0;
  /** Which of its commands was a bare INFO, counted from 1; 0: none. */
  infoAt = 0;
  /** Number of scripts that are not answered yet, and that others may follow (pipelined-scripts.ts). */
  scripts = 0;
  /** Set by KV.ORDER; undefined: the port and the server decide. */
  order: Order | undefined = undefined;
  /** Its commands on single rows that are not answered yet. */
  readonly pipeline = new PipelineOrder();
  private token: SessionToken | undefined = undefined;
  /** The highest version read or written, while there is no token. */
  private highest: Version = ZERO_VERSION;
  private highestWeak: Version = ZERO_VERSION;
  /** The newest last; up to twice as many as are kept. */
  private writes: { readonly row: RowName; readonly version: Version }[] = [];

  /** For WAITAOF: the writes since it last found all of them on a majority; Infinity: one of them is not in `writes`. */
  private unsynced = 0;
  /** One of those writes was below quorum. */
  hasWeakWrites = false;
  /** The two fields above begin anew with the next write. */
  private isSynced = false;

  /** The level that the client asks for with the present command; undefined: none. */
  get named(): Level | undefined {
    return this.once ?? this.level;
  }

  /** Number of commands on single rows that are under way. */
  get count(): number {
    return this.pipeline.count;
  }

  /** Resets the connection's state; what is under way stays. */
  reset(): void {
    this.level = undefined;
    this.order = undefined;
    this.token = undefined;
    this.highest = ZERO_VERSION;
    this.highestWeak = ZERO_VERSION;
    if (this.writes.length > 0 && !this.isSynced) this.noteUnlistedWrite();
    this.writes = [];
  }

  /** The session's token, which is kept from the first call on. */
  get session(): SessionToken {
    return this.token ?? this.startSession();
  }

  /** What a read at this level must not go back behind. */
  sessionAt(level: Level): SessionToken | undefined {
    return level.name === 'session' ? this.session : undefined;
  }

  /** Keeps a token from here on, with what was seen so far. Requires: there is none. */
  private startSession(): SessionToken {
    const token = new SessionToken();
    token.raiseFloor(this.highestWeak, true);
    token.raiseFloor(this.highest, false);
    this.token = token;
    return token;
  }

  /** Sets the level of all following commands; undefined: the key's policy or the server decides. */
  choose(level: Level | undefined): void {
    this.level = level;
    if (level?.name === 'session' && this.token === undefined) this.startSession();
  }

  /** Notes a read of this version of the row. `isWeak`: fewer owners than a majority may have it. */
  noteRead(row: RowName, version: Version, isWeak: boolean): void {
    if (this.token !== undefined) this.token.note(row, version);
    else {
      if (compareVersions(version, this.highest) > 0) this.highest = version;
      if (isWeak && compareVersions(version, this.highestWeak) > 0) this.highestWeak = version;
    }
  }

  /** Notes that rows were seen in versions up to this one, which a majority has. */
  noteSeen(version: Version): void {
    if (this.token !== undefined) this.token.raiseFloor(version, false);
    else this.highest = maxVersion(this.highest, version);
  }

  noteWrite(row: RowName, version: Version, isWeak: boolean): void {
    this.noteRead(row, version, isWeak);
    this.countWrites(1);
    if (isWeak) this.hasWeakWrites = true;
    if (this.writes.push({ row, version }) === 2 * WRITES_KEPT) this.writes = this.writes.slice(WRITES_KEPT);
  }

  /** Notes a write whose rows and versions are not known here, such as a transaction. */
  noteUnlistedWrite(): void {
    this.countWrites(Infinity);
  }

  /** Whether `lastWrites` lacks a write that WAITAOF must cover. */
  get hasUnlistedWrites(): boolean {
    return this.unsynced > WRITES_KEPT;
  }

  /** All writes so far are fsynced on a majority of their replicas. */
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

  /** The highest versions of the rows written last. */
  lastWrites(): ReadonlyMap<RowName, Version> {
    const rows = new Map<RowName, Version>();
    for (const { row, version } of this.writes.slice(-WRITES_KEPT))
      rows.set(row, maxVersion(version, rows.get(row) ?? ZERO_VERSION));
    return rows;
  }
}
