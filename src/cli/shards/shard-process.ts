/**
 * One shard as the supervisor sees it: a process that is started again whenever it ends, until it is stopped.
 *
 * It is a worker of Node's `cluster` module. So the supervisor owns the listening sockets that the shards share, and
 * hands each new connection to the next shard that is responsive. It never touches the connection again.
 */

import cluster from 'node:cluster';
import { Lifetime } from '../../background/lifetime.ts';
import { type Env, messageOf, monotonicMs } from '../../env/env.ts';
import { SHARD_NODE_FLAGS } from '../../env/v8-flags.ts';
import { SHARD_FLAG, type ShardCalls, type ShardSetup, type SupervisorCalls } from './calls.ts';
import { Channel, ChannelClosed } from './channel.ts';
import { closeLostHandovers } from './handover.ts';

/** The delay before a restart doubles from the first to the longest, as long as the shard keeps failing. */
const FIRST_DELAY_MS = 100;
const LONGEST_DELAY_MS = 30_000;

/** A shard that has served for this long has recovered, so its next restart is quick again. */
const STABLE_MS = 10_000;

export interface ShardProcessOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  /** The path of main.ts, as it runs. */
  readonly program: string;
  readonly index: number;
  readonly calls: Omit<SupervisorCalls, 'loaded'>;
  setup(): ShardSetup;
  /** Whether a process that has just started should accept clients at once. */
  takesClients(): boolean;
}

export class ShardProcess {
  readonly index: number;
  /** Settles when the first process serves, or has failed to start. */
  readonly started: Promise<void>;
  /** Set from the moment at which a process has its configuration until it ends. */
  configured: Channel<ShardCalls> | undefined = undefined;
  restarts = 0;
  /** How often in a row the shard has ended before it was stable. */
  failures = 0;
  private readonly options: ShardProcessOptions;
  private servingSinceMs: number | undefined = undefined;
  /** `exited` resolves to whether the exit code was 0. */
  private process: { readonly exited: Promise<boolean>; kill(): void } | undefined = undefined;
  private readonly life = new Lifetime();

  constructor(options: ShardProcessOptions) {
    this.options = options;
    this.index = options.index;
    this.started = this.spawn();
    this.started.catch(() => {});
  }

  /** Set while the shard serves clients. */
  get serving(): Channel<ShardCalls> | undefined {
    return this.servingSinceMs === undefined ? undefined : this.configured;
  }

  /** Ends the restarts, for a shard that is about to be stopped. */
  keepDown(): void {
    this.life.end();
  }

  /** Settles once the process has ended. Rejects if it has failed to stop cleanly. */
  async stop(now: boolean): Promise<void> {
    const { process, serving } = this;
    this.keepDown();
    // A shard that is still starting has acknowledged nothing, and is simply killed.
    const refusal = await serving?.call('stop', now).catch(messageOf);
    process?.kill();
    const isClean = await process?.exited;
    if (serving !== undefined && isClean === false) throw new Error(`shard ${this.index}: ${String(refusal)}`);
  }

  /** Resolves when the new process serves. */
  private async spawn(): Promise<void> {
    const { env, program, index, calls } = this.options;
    cluster.schedulingPolicy = cluster.SCHED_RR;
    cluster.setupPrimary({
      exec: program,
      execArgv: [...SHARD_NODE_FLAGS, ...process.execArgv],
      args: [SHARD_FLAG, String(index)],
      serialization: 'advanced',
    });
    const worker = cluster.fork();
    closeLostHandovers(worker.process);
    const kill = (): void => void worker.process.kill('SIGKILL');
    /** Why the process could not start. */
    let refusal: string | undefined;
    let loaded = (): void => {};
    const channel = new Channel<ShardCalls>(worker, { ...calls, loaded: () => loaded() } satisfies SupervisorCalls);
    const ended = new Promise<string | undefined>((resolve) => {
      worker.once('exit', (code, signal) => resolve(code === 0 ? undefined : (signal ?? `exit code ${code}`)));
      // Other errors concern messages to a process that is ending.
      worker.on('error', (error) => worker.process.pid === undefined && resolve(error.message));
    });
    const exited = ended.then((failure) => {
      channel.close(`its process has ended (${failure ?? 'exit code 0'})`);
      this.ended(refusal ?? failure);
      return failure === undefined;
    });
    this.process = { exited, kill };
    await Promise.race([new Promise<void>((resolve) => (loaded = resolve)), exited]);
    try {
      if (this.process !== undefined) this.configured = channel;
      await channel.call('start', this.options.setup());
      this.servingSinceMs = monotonicMs(env.clock);
      if (this.options.takesClients()) await channel.call('openClients');
    } catch (error) {
      if (!(error instanceof ChannelClosed)) refusal = messageOf(error);
      kill();
      throw new Error(`shard ${index}: ${messageOf(error)}`, { cause: error });
    }
  }

  private ended(failure: string | undefined): void {
    const { index, servingSinceMs } = this;
    const { clock, timers, log } = this.options.env;
    this.process = this.configured = this.servingSinceMs = undefined;
    if (this.life.isOver) return;
    if (servingSinceMs !== undefined && monotonicMs(clock) - servingSinceMs >= STABLE_MS) this.failures = 0;
    const delayMs = Math.min(LONGEST_DELAY_MS, FIRST_DELAY_MS * 2 ** this.failures++);
    log.error('a shard has ended; restarting it', { shard: index, reason: failure ?? 'exit code 0', delayMs });
    this.life.after(timers, delayMs, () => {
      this.restarts++;
      this.spawn().then(
        () => log.info('a shard is serving again', { shard: index }),
        () => {},
      );
    });
  }
}
