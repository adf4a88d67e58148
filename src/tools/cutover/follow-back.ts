/**
 * Makes the old source follow the promoted target, so that the operator can switch back.
 *
 * The source is reopened only once it is a replica, which refuses writes. The writes that a pause has kept waiting then
 * fail with READONLY, and its replication is no longer held up.
 */

import { formatHostPort } from '../../config/cluster-options.ts';
import { type Env, messageOf, monotonicMs, sleep } from '../../env/env.ts';
import { mastersOf } from '../../migration/follow/source-shards.ts';
import type { ServerAddress } from '../../migration/remote-server.ts';
import { NodeConnection, NodeError } from '../backup/node-connection.ts';
import { fieldsIn, numberIn } from '../status/node-facts.ts';
import type { Info } from './backlog.ts';

/** How long the target may take to accept its new follower. The copy itself is not waited for. */
const ACCEPT_MS = 10_000;
const POLL_MS = 20;

/** Earlier servers cannot read what Kvorum sends. Valkey reports 7.2. */
const OLDEST_FOLLOWER = 7;

export class FollowBack {
  private readonly env: Pick<Env, 'clock' | 'timers' | 'network'>;
  private readonly source: ServerAddress;
  private readonly target: ServerAddress;
  private readonly connection: NodeConnection;
  /** What has to be set at the source. */
  private readonly settings = new Map<string, string>();
  private isKvorum = false;

  constructor(env: FollowBack['env'], { source, target }: Record<'source' | 'target', ServerAddress>) {
    this.env = env;
    this.source = source;
    this.target = target;
    this.connection = new NodeConnection(env, source, source);
  }

  /** Rejects if the source could not follow the target. Changes nothing. */
  async check(target: NodeConnection): Promise<void> {
    try {
      const info = await this.info();
      this.isKvorum = info.has('kvorum_version');
      if (isLoopback(this.target) && !isLoopback(this.source)) {
        throw new Error(
          `it would take ${this.target.host} for its own machine; name the target as the source reaches it`,
        );
      }
      await (this.isKvorum ? this.checkKvorum(info) : this.checkRedis(info));
      if (!this.isKvorum && (await refusesFollowers(target))) throw new Error('preserve-downgrade is set there');
      if (info.get('role') !== 'master' || info.has('following_node')) throw new Error('it follows another server');
      // At a master this only shows whether the command is allowed.
      await this.connection.read('REPLICAOF', 'NO', 'ONE');
    } catch (error) {
      throw new Error(`${this.connection.address} cannot follow the target: ${messageOf(error)}`, { cause: error });
    }
  }

  /** Makes the source a replica that refuses writes. Requires: the target is promoted. */
  async begin(): Promise<void> {
    for (const [name, value] of this.settings) await this.connection.read('CONFIG', 'SET', name, value);
    await this.connection.read('REPLICAOF', this.target.host, String(this.target.port));
  }

  /** Resolves when the copy has begun. Requires: the source is no longer paused. */
  async untilAccepted(target: NodeConnection, signal: AbortSignal): Promise<void> {
    // Kvorum has tried the target before it replied to REPLICAOF.
    if (this.isKvorum) return;
    const { clock, timers } = this.env;
    for (const startMs = monotonicMs(clock); !signal.aborted; await sleep(timers, POLL_MS)) {
      const info = await this.info();
      const isLinked = info.get('master_sync_in_progress') === '1' || info.get('master_link_status') === 'up';
      // A Redis whose PSYNC was refused tries SYNC, and meanwhile reports a copy too.
      if (isLinked && numberIn(fieldsIn(await target.call('INFO', 'replication')), 'connected_slaves') > 0) return;
      if (monotonicMs(clock) - startMs > ACCEPT_MS) break;
    }
    throw new Error(
      `${this.connection.address} has not begun to copy the target; it keeps trying, and its log says why`,
    );
  }

  close(): void {
    this.connection.close();
  }

  private async checkRedis(info: Info): Promise<void> {
    if (info.get('cluster_enabled') === '1') throw new Error('a Redis Cluster does not allow REPLICAOF');
    if (!(Number.parseInt(info.get('redis_version') ?? '', 10) >= OLDEST_FOLLOWER)) {
      throw new Error(`that needs Redis ${OLDEST_FOLLOWER} or newer, or Valkey`);
    }
    const { user, password, tls } = this.target;
    const wanted = {
      masteruser: user,
      masterauth: password,
      'tls-replication': tls === undefined ? 'no' : 'yes',
      'replica-read-only': 'yes',
    };
    for (const [name, value] of Object.entries(wanted)) {
      // A server that was built without TLS lacks that setting.
      const present = await this.setting(name);
      if (value === (present ?? 'no')) continue;
      if (present === undefined) throw new Error(`it has no setting ${name}`);
      // This shows whether the setting may be changed.
      await this.connection.read('CONFIG', 'SET', name, present);
      this.settings.set(name, value);
    }
    if (tls !== undefined && !(await this.setting('tls-cert-file'))) throw new Error('it needs tls-cert-file for TLS');
  }

  /** In Kvorum, `masterauth` and `tls-replication` also concern the bus, so they are checked rather than changed. */
  private async checkKvorum(info: Info): Promise<void> {
    if (numberIn(info, 'linked_centres') > 0) throw new Error('it is linked with other centres');
    const usesTls = this.target.tls === undefined ? 'no' : 'yes';
    if ((await this.setting('tls-replication')) !== usesTls) throw new Error(`it needs tls-replication ${usesTls}`);
    const [user = '', password = ''] = [await this.setting('masteruser'), await this.setting('masterauth')];
    await mastersOf(this.env.network, { ...this.target, user, password }).catch((error: unknown) => {
      const reason = `its masteruser and masterauth do not work at ${formatHostPort(this.target)}`;
      throw new Error(`${reason} (${messageOf(error)})`, { cause: error });
    });
  }

  private async info(): Promise<Info> {
    return fieldsIn(String(await this.connection.read('INFO')));
  }

  private setting(name: string): Promise<string | undefined> {
    return settingAt(this.connection, name);
  }
}

async function settingAt(connection: NodeConnection, name: string): Promise<string | undefined> {
  const reply = await connection.read('CONFIG', 'GET', name);
  return Array.isArray(reply) && reply.length === 2 ? String(reply[1]) : undefined;
}

/** Whether the target is known to refuse the feature that its first follower switches on. Its user need not have CONFIG. */
async function refusesFollowers(target: NodeConnection): Promise<boolean> {
  const features = fieldsIn(String(await target.read('INFO'))).get('stored_features');
  if (features === undefined || features.split(',').includes('followers')) return false;
  try {
    return (await settingAt(target, 'preserve-downgrade')) === 'yes';
  } catch (error) {
    if (error instanceof NodeError && error.isAnswer) return false;
    throw error;
  }
}

function isLoopback({ host }: ServerAddress): boolean {
  return /^(?:127\.|::1$|localhost$)/.test(host);
}
