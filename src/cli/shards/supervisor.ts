/**
 * The supervisor of `kvorum --shards N`: it starts one node process for each shard, and presents them as one server. It
 * stores no data and serves no client.
 */

import { resolve } from 'node:path';
import type { Config } from '../../config/config.ts';
import { type Env, messageOf, sleep } from '../../env/env.ts';
import { type DirectoryLock, lockDirectory } from '../../env/lock.ts';
import { makeWayForSocket } from '../../env/socket-file.ts';
import { secretsForShards, type ShardSecrets } from '../../kernel/cluster-config.ts';
import { FIXED_OPTIONS } from './shard-config.ts';
import type { ShardReply } from '../../dispatch/machine.ts';
import { type Metric, mergeMetrics } from '../../admin/metrics/exposition.ts';
import { shardsDirectory, storedShards } from '../../tools/stored-shards.ts';
import type { Served } from '../served.ts';
import type { ShardCalls, ShardSetup, SupervisorCalls } from './calls.ts';
import type { Channel } from './channel.ts';
import { MachineConfig } from './machine-config.ts';
import { Resharding } from './resharding.ts';
import { discardShard } from './shard-directories.ts';
import { ShardProcess } from './shard-process.ts';

/** A shard that takes longer to answer is left out of a reply. It still carries out the call when it wakes up. */
const ANSWER_MS = 3_000;

/** Once the first shard runs, the start waits this long for the others. A shard may be unable to join for days. */
const OTHERS_WAIT_MS = 15_000;
const POLL_MS = 25;

/** A shard that has failed this often in a row makes `/live` fail. */
const MAX_LIVE_FAILURES = 5;

export interface SupervisorOptions {
  readonly env: Env;
  readonly config: Config;
  readonly count: number;
  /** The path of main.ts, as it runs. */
  readonly program: string;
  readonly supervised: string;
  /** Called when a client or a signal has asked a shard to stop the machine. */
  onShutdown(now: boolean): void;
}

export class Supervisor implements Served {
  private readonly options: SupervisorOptions;
  private readonly shards = new Map<number, ShardProcess>();
  private readonly settings: MachineConfig;
  private readonly resharding: Resharding;
  private readonly secrets: ShardSecrets;
  private lock: DirectoryLock | undefined = undefined;
  private starting: Promise<void> | undefined = undefined;
  private isOpen = false;
  private isStopping = false;

  constructor(options: SupervisorOptions) {
    const { env, config, count } = options;
    this.options = options;
    this.secrets = secretsForShards(config, env.random);
    config.freeze(FIXED_OPTIONS);
    this.settings = new MachineConfig(config, env.log, async (settings) => {
      const asked = [...this.shards.values()].map(({ configured }) =>
        this.inTime(configured?.call('setConfig', settings)),
      );
      return (await Promise.all(asked)).find((refusal) => refusal !== undefined);
    });
    this.resharding = new Resharding({
      env,
      count,
      shards: this.shards,
      startShard: (index) => this.startShard(index),
      removeShard: (shard) => this.removeShard(shard),
      isStopping: () => this.isStopping,
    });
  }

  /** Resolves once the shards serve. Rejects with an error for the operator, after it has stopped them all. */
  async start(): Promise<void> {
    try {
      await (this.starting = this.startShards());
    } catch (error) {
      // A shutdown that was asked for during the start is no failure.
      if (this.isStopping) return;
      await this.close(true);
      throw error;
    }
  }

  private async startShards(): Promise<void> {
    const { env, config, count } = this.options;
    const directory = config.get('dir');
    env.disk.makeDirectory(shardsDirectory(directory));
    this.lock = await lockDirectory(shardsDirectory(directory));
    if (config.get('unixsocket') !== '') await makeWayForSocket(resolve(config.get('unixsocket')));
    const first = this.startShard(0).started;
    const found = storedShards(env.disk, directory);
    const stored = Promise.all([first, ...found.map((index) => this.startShard(index).started)]);
    await Promise.race([first, stored]);
    const added = first.then(() => this.resharding.addMissing());
    await Promise.race([
      Promise.all([stored, added]).then(() => this.untilDivided()),
      sleep(env.timers, OTHERS_WAIT_MS),
    ]);
    // All shards open the client ports at once. Clients that wait to reconnect would otherwise all go to the first.
    this.isOpen = true;
    const staying = [...this.shards.values()].filter(({ index }) => index < count);
    await Promise.all(staying.map(async ({ serving }) => serving?.call('openClients')));
    this.resharding.resume(found).catch((error: unknown) => {
      if (!this.isStopping) env.log.error('failed to change the number of shards', { reason: messageOf(error) });
    });
  }

  /** Waits until a new machine has divided the slots among its shards, so that clients get the final slot map. */
  private async untilDivided(): Promise<void> {
    while (!this.isOpen && !this.isStopping) {
      const states = (await this.askAll((channel) => channel.call('state'))).map(({ answer }) => answer);
      if (!states.every((state) => state?.machines === 1 && !state.holdsData)) return;
      if (states.every((state) => state?.hasItsSlots)) return;
      await sleep(this.options.env.timers, POLL_MS);
    }
  }

  private startShard(index: number): ShardProcess {
    const { env, config, program, count, supervised } = this.options;
    if (this.isStopping) throw new Error('the machine is shutting down');
    const calls: Omit<SupervisorCalls, 'loaded'> = {
      setConfig: (settings) => this.settings.set(settings),
      runOnOthers: (words, waits) => this.runOnOthers(index, words, waits),
      moveMachine: (address) => this.moveMachine(index, address),
      shutDown: async (now) => this.options.onShutdown(now),
    };
    const { source } = config;
    const setup = (): ShardSetup => ({
      source,
      changes: this.settings.changes,
      count,
      ...this.secrets,
      supervised,
    });
    const shard = new ShardProcess({
      env,
      program,
      index,
      calls,
      setup,
      takesClients: () => this.isOpen && index < count,
    });
    this.shards.set(index, shard);
    return shard;
  }

  private async removeShard(shard: ShardProcess): Promise<void> {
    // It does not matter how the process ends, because it holds no data.
    await shard.stop(false).catch(() => {});
    this.shards.delete(shard.index);
    discardShard(this.options.env.disk, this.options.config.get('dir'), shard.index);
  }

  private runOnOthers(asking: number, words: readonly Uint8Array[], waits: boolean): Promise<ShardReply[]> {
    const others = [...this.shards.values()].filter(({ index }) => index !== asking);
    return Promise.all(
      others.map(async ({ index, serving }): Promise<ShardReply> => {
        const asked = serving?.call('run', words).catch(() => undefined);
        return (await (waits ? asked : this.inTime(asked))) ?? { kind: 'error', text: `ERR shard ${index} is down` };
      }),
    );
  }

  private async moveMachine(asking: number, address: string): Promise<void> {
    await this.starting;
    const { moved } = await this.resharding.beginMove(address);
    if (asking === 0) {
      await moved;
      return;
    }
    // Any other shard is retired on the way, so it must answer its client first.
    moved.catch((error: unknown) => {
      this.options.env.log.error('failed to join the other cluster', { at: address, reason: messageOf(error) });
    });
  }

  async metrics(): Promise<Metric[]> {
    const answers = await this.askAll((channel) => channel.call('metrics'));
    return mergeMetrics(
      answers.map(({ shard, answer }) => ({
        labels: { shard: String(shard.index) },
        metrics: [
          ...(answer ?? []),
          {
            name: 'kvorum_shard_up',
            type: 'gauge',
            help: '1 if the shard serves and answers its supervisor',
            samples: [{ value: Number(answer !== undefined) }],
          },
          { name: 'kvorum_shard_restarts_total', type: 'counter', samples: [{ value: shard.restarts }] },
        ],
      })),
    );
  }

  async whyNotLive(): Promise<string | undefined> {
    for (const { shard, answer, wasServing } of await this.askAll((channel) => channel.call('state'))) {
      if (answer !== undefined) continue;
      if (shard.failures >= MAX_LIVE_FAILURES) return `shard ${shard.index} keeps failing`;
      if (wasServing && shard.serving !== undefined) return `shard ${shard.index} does not answer`;
    }
    return undefined;
  }

  async whyNotReady(): Promise<string | undefined> {
    for (const { shard, answer } of await this.askAll((channel) => channel.call('state'))) {
      if (answer === undefined) return `shard ${shard.index} is not serving`;
      const isRetiring = shard.index >= this.options.count;
      if (answer.whyNotReady !== undefined && !isRetiring) return `shard ${shard.index}: ${answer.whyNotReady}`;
    }
    return undefined;
  }

  /** A shard that has ended has closed its connections, but one that hangs keeps them. */
  async isFailing(): Promise<boolean> {
    const states = await this.askAll((channel) => channel.call('state'));
    return states.some(
      ({ shard, answer, wasServing }) => shard.index < this.options.count && (answer?.isFailing ?? wasServing),
    );
  }

  retire(): void {
    void this.askAll((channel) => channel.call('retire'));
  }

  /** No shard stops before all have answered their clients, because a command may need any of them. */
  async close(now: boolean): Promise<void> {
    this.isStopping = true;
    const shards = [...this.shards.values()];
    for (const shard of shards) shard.keepDown();
    await Promise.allSettled(shards.map(async ({ serving }) => serving?.call('closeClients', now)));
    const stops = shards.map((shard) => shard.stop(now));
    await Promise.allSettled(stops);
    this.lock?.release();
    await Promise.all(stops);
  }

  /** A shard's answer is undefined if it is not serving, or takes too long. */
  private askAll<T>(
    ask: (channel: Channel<ShardCalls>) => Promise<T>,
  ): Promise<{ shard: ShardProcess; answer: T | undefined; wasServing: boolean }[]> {
    return Promise.all(
      [...this.shards.values()].map(async (shard) => {
        const { serving } = shard;
        return { shard, answer: await this.inTime(serving && ask(serving)), wasServing: serving !== undefined };
      }),
    );
  }

  private inTime<T>(asked: Promise<T> | undefined): Promise<T | undefined> {
    return new Promise((resolve) => {
      const timer = this.options.env.timers.after(ANSWER_MS, () => resolve(undefined));
      void Promise.resolve(asked)
        .then(resolve, () => resolve(undefined))
        .finally(() => timer.cancel());
    });
  }
}
