/**
 * Closes one master of Redis or Valkey, or one member of Kvorum, to writes, and reopens it. The state is kept in the server
 * alone, so any later run of the tool can reopen it.
 */

import keySlot from 'cluster-key-slot';
import { CLOSING_PAUSE_MS } from '../../schema/closing-pause.ts';
import type { ClusterShard } from '../../migration/follow/source-shards.ts';
import type { BytesAnswer } from '../ask-server.ts';
import { NodeError, type NodeConnection } from '../backup/node-connection.ts';

/**
 * `min-replicas` makes every write fail at once. `pause` makes writes wait, so they run if the server is reopened while
 * their clients are still connected; that is why `auto` uses it only where CONFIG is not allowed, and for Kvorum, which
 * ignores that setting.
 */
export const CLOSE_METHODS = ['auto', 'min-replicas', 'pause', 'none'] as const;
export type CloseMethod = (typeof CLOSE_METHODS)[number];

/** Added to min-replicas-to-write. No server has so many replicas, and the former value can be computed from the sum. */
export const CLOSED_REPLICAS = 1_000_000;

/** Servers before Redis 5 know only the second name. */
const SETTING_NAMES = ['min-replicas-to-write', 'min-slaves-to-write'];

/** Enough to find a key in any one slot. */
const PROBE_KEYS = 300_000;

interface Setting {
  readonly name: string;
  readonly value: number;
}

export class WriteGate {
  readonly connection: NodeConnection;
  private readonly shard: ClusterShard;
  /** What this run has sent to close the server, even if no reply came. */
  private sent: 'min-replicas' | 'pause' | undefined = undefined;
  /** An earlier run had closed the server. */
  wasClosed = false;

  constructor(connection: NodeConnection, shard: ClusterShard) {
    this.connection = connection;
    this.shard = shard;
  }

  /** Returns what writers now experience. Rejects if the server could not be closed. */
  async close(method: Exclude<CloseMethod, 'none'>): Promise<string> {
    const reasons: string[] = [];
    if (method !== 'pause') {
      const reason = await this.requireReplicas();
      if (reason === undefined) return 'writes fail with NOREPLICAS';
      reasons.push(reason);
    }
    if (method !== 'min-replicas') {
      this.sent = 'pause';
      const reply = await this.ask('CLIENT', 'PAUSE', String(CLOSING_PAUSE_MS), 'WRITE');
      if (!(reply instanceof NodeError)) return 'writes wait (CLIENT PAUSE)';
      this.sent = undefined;
      reasons.push(reply.message);
    }
    const advice = 'stop all writers yourself, and give --close-with none';
    throw new Error(`${this.connection.address} cannot be closed to writes (${reasons.join('; ')}): ${advice}`);
  }

  /** Rejects if the server has been reopened. Redis does not show a pause, but only CLIENT UNPAUSE or a restart ends it. */
  async checkClosed(): Promise<void> {
    if (this.sent !== 'min-replicas' && !this.wasClosed) return;
    const setting = await this.setting();
    if (setting === undefined || setting.value < CLOSED_REPLICAS) {
      throw new Error(`${this.connection.address} was reopened to writes during the cut-over`);
    }
  }

  /** Takes back what this run has done. */
  async undo(): Promise<void> {
    if (this.sent === 'min-replicas') await this.restoreSetting();
    if (this.sent === 'pause') await this.connection.read('CLIENT', 'UNPAUSE');
    this.sent = undefined;
  }

  /** Takes back what any run has done. */
  async reopen(): Promise<void> {
    const wasSet = await this.restoreSetting();
    const reply = await this.ask('CLIENT', 'UNPAUSE');
    // A server that does not know the command cannot have been paused for writes.
    if (!wasSet && reply instanceof NodeError && !/unknown|syntax/i.test(reply.message)) throw reply;
  }

  /** Returns why the server cannot be closed in this way. Returns undefined if it is closed. */
  private async requireReplicas(): Promise<string | undefined> {
    const setting = await this.setting();
    if (setting === undefined) return 'it does not allow CONFIG GET';
    this.wasClosed = setting.value >= CLOSED_REPLICAS;
    if (!this.wasClosed) {
      this.sent = 'min-replicas';
      const reply = await this.ask('CONFIG', 'SET', setting.name, String(setting.value + CLOSED_REPLICAS));
      if (reply instanceof NodeError) {
        this.sent = undefined;
        return reply.message;
      }
    }
    if (!(await this.takesWrites())) return undefined;
    this.wasClosed = false;
    await this.undo();
    return `${setting.name} has no effect there, as with min-replicas-max-lag 0`;
  }

  /** Tries a write that changes nothing: it removes the expiry of a key that does not exist. */
  private async takesWrites(): Promise<boolean> {
    for (let i = 0; i < PROBE_KEYS; i++) {
      const key = `kvorum-cutover-probe:${i}`;
      if (!this.shard.has(keySlot(key))) continue;
      const reply = await this.ask('PERSIST', key);
      if (!(reply instanceof NodeError)) return true;
      if (reply.message.includes('NOREPLICAS')) return false;
      break;
    }
    // The master has no slots, or this user may not write.
    const maxLag = await this.ask('CONFIG', 'GET', 'min-*-max-lag');
    return !Array.isArray(maxLag) || !(Number(String(maxLag[1])) > 0);
  }

  /** Returns false if the server was not closed by min-replicas-to-write. */
  async restoreSetting(): Promise<boolean> {
    const setting = await this.setting();
    if (setting === undefined || setting.value < CLOSED_REPLICAS) return false;
    await this.connection.read('CONFIG', 'SET', setting.name, String(setting.value - CLOSED_REPLICAS));
    return true;
  }

  /** Returns undefined if the server does not show it. */
  private async setting(): Promise<Setting | undefined> {
    for (const name of SETTING_NAMES) {
      const reply = await this.ask('CONFIG', 'GET', name);
      if (Array.isArray(reply) && reply.length === 2) return { name, value: Number(String(reply[1])) };
    }
    return undefined;
  }

  /** Returns the error if the server refuses the command. Rejects if it does not answer, or cannot for the moment. */
  private ask(name: string, ...args: readonly string[]): Promise<BytesAnswer | NodeError> {
    return this.connection.read(name, ...args).catch((error: unknown) => {
      if (error instanceof NodeError && error.isAnswer && !/: (?:BUSY|LOADING) /.test(error.message)) return error;
      throw error;
    });
  }
}
