/**
 * Adds shards to a machine and retires them, by the ordinary changes of a cluster's members.
 *
 * ```
 * add       the first shard can admit it ─▶ start it on an empty directory ─▶ it joins ─▶ slots move to it
 * retire    weight 0 ─▶ its slots move away ─▶ its WAL is archived ─▶ forget it ─▶ stop it ─▶ delete its directory
 * keep      after an interrupted retirement: give it its weight back or, if it is forgotten, finish and add it again
 * move      retire all but the first ─▶ the first joins the other cluster ─▶ add the others again
 * ```
 *
 * No step is recorded here. After a crash, the directories that exist and the topology say what is left to do.
 *
 * Invariant: a directory is deleted only after its shard has been forgotten, and has said that it holds no data.
 */

import { Backoff } from '../../background/retry.ts';
import { type Env, messageOf, monotonicMs, sleep } from '../../env/env.ts';
import { must } from '../../util/assert.ts';
import type { ShardCalls } from './calls.ts';
import type { Channel } from './channel.ts';
import type { ShardProcess } from './shard-process.ts';

/** A step that is held up is logged once its delay has reached this. */
const LOGGED_RETRY_MS = 1_000;

export interface ReshardingOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  /** The number of shards that the machine should have. */
  readonly count: number;
  readonly shards: ReadonlyMap<number, ShardProcess>;
  startShard(index: number): ShardProcess;
  /** Stops the shard and deletes its directory. */
  removeShard(shard: ShardProcess): Promise<void>;
  isStopping(): boolean;
}

export class Resharding {
  private readonly options: ReshardingOptions;
  private isMoving = false;
  /** Settles once no shard is being kept any more. */
  private keeping: Promise<unknown> = Promise.resolve();

  constructor(options: ReshardingOptions) {
    this.options = options;
  }

  /** Starts the shards that the machine lacks. Resolves once they serve, and rejects if one fails to start. */
  async addMissing(): Promise<void> {
    const { count, shards } = this.options;
    const missing = (): number[] =>
      Array.from({ length: count }, (_, index) => index).filter((index) => !shards.has(index));
    if (missing().length === 0) return;
    await this.persist('cannot add shards yet', async () => {
      const obstacle = await this.channelOf(0).call('whyNoShards');
      if (obstacle !== undefined) throw new Error(obstacle);
    });
    if (!this.isMoving) await Promise.all(missing().map((index) => this.options.startShard(index).started));
  }

  /** Retires the surplus shards, and keeps the others. `found` are those that had a directory at the start. */
  async resume(found: readonly number[]): Promise<void> {
    const { count } = this.options;
    const kept = found.filter((index) => index < count).map((index) => this.keep(index));
    this.keeping = Promise.allSettled(kept);
    await Promise.all([...kept, this.retireFrom(count)]);
  }

  /** An earlier run may have begun to retire this shard. */
  private async keep(index: number): Promise<void> {
    const { env, shards } = this.options;
    const isMember = await this.persist(`cannot confirm yet that shard ${index} is a member`, async () => {
      const { nodeId } = await this.channelOf(index).call('state');
      return await this.channelOf(0).call('keep', nodeId);
    });
    if (isMember) return;
    env.log.info('a shard has left the cluster; replacing it with a new one', { shard: index });
    await this.untilEmpty(index);
    await this.options.removeShard(must(shards.get(index), 'only this method removes a shard that is being kept'));
    await this.addMissing();
  }

  private untilEmpty(index: number): Promise<void> {
    return this.persist(`waiting to retire shard ${index}`, async () => {
      if ((await this.channelOf(index).call('state')).holdsData) throw new Error('it still holds keys');
    });
  }

  /** A shard stays a member until then, so that an archiver that starts later finds it. */
  private async untilArchived(index: number): Promise<void> {
    const { clock } = this.options.env;
    let drainedMs: number | undefined;
    await this.persist(`waiting to retire shard ${index}`, async () => {
      const askedMs = monotonicMs(clock);
      const { archiveLagMs, isReplica } = await this.channelOf(index).call('state');
      if (archiveLagMs === 0) return;
      if (isReplica) throw new Error('it still has slots');
      if (archiveLagMs > askedMs - (drainedMs ??= monotonicMs(clock)))
        throw new Error('its WAL is not archived yet: run kvorum backup --continuous, or kvorum backup --stop');
    });
  }

  /** Retires the shards from this index on. */
  private async retireFrom(first: number): Promise<void> {
    const { env, shards } = this.options;
    const retired = [...shards.values()].filter(({ index }) => index >= first);
    if (retired.length === 0) return;
    env.log.info('retiring shards: their keys move to the others', { shards: retired.map(({ index }) => index) });
    const tell = (step: 'drain' | 'forget', index: number): Promise<void> =>
      this.persist(`cannot ${step} shard ${index} yet`, async () => {
        const { nodeId } = await this.channelOf(index).call('state');
        await this.channelOf(0).call(step, nodeId);
      });
    for (const { index } of retired) await tell('drain', index);
    for (const { index } of retired) {
      await this.untilEmpty(index);
      await this.untilArchived(index);
      await tell('forget', index);
    }
    await Promise.all(retired.map((shard) => this.untilEmpty(shard.index).then(() => this.options.removeShard(shard))));
    env.log.info('the retired shards are gone', { shards: shards.size });
  }

  /**
   * Begins to take this machine, which must be a cluster of its own, into the cluster of the member at `address`. Rejects
   * if the machine has keys. `moved` settles once the first shard has joined, or has failed to.
   */
  async beginMove(address: string): Promise<{ readonly moved: Promise<void> }> {
    const states = await Promise.all(
      [...this.options.shards.keys()].map((index) => this.channelOf(index).call('state')),
    );
    if (states.some(({ holdsData }) => holdsData)) throw new Error('it has keys of its own');
    if (this.isMoving) throw new Error('it is joining a cluster already');
    this.isMoving = true;
    return { moved: this.move(address) };
  }

  /** A key that is written in the meantime moves to the first shard, which then refuses to leave. */
  private async move(address: string): Promise<void> {
    try {
      await this.keeping;
      await this.retireFrom(1);
      await this.channelOf(0).call('moveAlone', address);
    } finally {
      this.isMoving = false;
      // A shard that fails to start has logged the reason, and is restarted.
      this.addMissing().catch(() => {});
    }
  }

  private channelOf(index: number): Channel<ShardCalls> {
    const channel = this.options.shards.get(index)?.serving;
    if (channel === undefined) throw new Error(`shard ${index} is not running`);
    return channel;
  }

  /** Repeats `step` until it succeeds. Rejects only if the machine is stopping. */
  private async persist<T>(what: string, step: () => Promise<T>): Promise<T> {
    const { timers, log } = this.options.env;
    let logged = '';
    for (const backoff = new Backoff({ firstMs: 25, maxMs: 5_000 }); !this.options.isStopping();) {
      const delayMs = backoff.next();
      try {
        return await step();
      } catch (error) {
        const reason = messageOf(error);
        if (delayMs >= LOGGED_RETRY_MS && reason !== logged) log.warn(what, { reason: (logged = reason) });
      }
      await sleep(timers, delayMs);
    }
    throw new Error('the machine is shutting down');
  }
}
