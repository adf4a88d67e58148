/** Makes this process a node: tunes the runtime, locks the data directory, imports Redis's files and starts the node. */

import type { Config } from '../config/config.ts';
import { planMemory } from '../config/memory-budget.ts';
import { LmdbManifest } from '../engine/manifest/lmdb.ts';
import type { Log } from '../env/env.ts';
import { followLoopDelay } from '../env/http-page.ts';
import { linux } from '../env/linux.ts';
import { lockDirectory } from '../env/lock.ts';
import { createNodeEnv } from '../env/node-env.ts';
import { optimizeEarly, tuneV8 } from '../env/v8-flags.ts';
import { offload } from '../keyspace/rows/offload.ts';
import { budget } from '../util/budget.ts';
import { Node } from '../node/node.ts';
import { importAtStart } from '../node/start-import.ts';
import { randomizeRowHash } from '../repl/register/row-records.ts';
import type { Machine } from '../dispatch/machine.ts';
import { warmUpLua } from '../dispatch/scripts/lua-warm-up.ts';
import { startIoThreads } from './io-threads.ts';
import type { Served } from './served.ts';
import { boundClients } from './start-up.ts';

const REQUEST_THREAD = import.meta.url.replace(/cli\/node-process(\.\w+)$/, 'node/request-thread$1');

export interface NodeProcessOptions {
  readonly config: Config;
  readonly log: Log;
  readonly version: string;
  readonly machine: Machine;
  /** Ends the process, after the node has closed by itself. */
  exit(code: number): void;
}

export interface NodeProcess extends Served {
  readonly node: Node;
}

/** Rejects with an error for the operator. */
export async function startNodeProcess(options: NodeProcessOptions): Promise<NodeProcess> {
  const { config, log, version, machine } = options;
  tuneV8(planMemory(config, machine.memoryLimitBytes).budgetBytes);
  linux()?.limitArenaSlack();
  const env = { ...createNodeEnv({ log }), ioThreads: await startIoThreads(config, machine, log) };
  randomizeRowHash(env.random);
  warmUpLua(env.clock);
  env.disk.makeDirectory(config.get('dir'));
  await boundClients(config, machine.fileLimit, log);
  const lock = await lockDirectory(config.get('dir'));
  if (lock === undefined)
    log.warn(
      'cannot lock the data directory, since its file system does not support sockets: ' +
        'a second process could open it',
    );
  budget.watch(machine);
  offload.attach({
    timers: env.timers,
    log,
    startThread: () => env.threads.start(REQUEST_THREAD, 'requests'),
  });
  const openManifest = (directory: string): LmdbManifest => LmdbManifest.open(env.disk, directory);
  try {
    await importAtStart({ env, openManifest }, config);
    const node = await Node.start({
      env,
      config,
      version,
      machine,
      openManifest,
      onFatal(error) {
        log.error('the disk failed; exiting without acknowledging further writes', { reason: error.message });
        process.exit(1);
      },
      onShutdown(failed) {
        lock?.release();
        options.exit(failed ? 1 : 0);
      },
    });
    optimizeEarly(() => node.requests);
    const loopDelay = config.get('metrics-port') === 0 ? undefined : followLoopDelay();
    return {
      node,
      metrics: async () => (loopDelay === undefined ? [] : node.metrics(loopDelay())),
      whyNotLive: async () => undefined,
      whyNotReady: async () => node.whyNotReady(),
      isFailing: async () => node.server.cluster?.isFailing === true,
      retire: () => node.modules.retire(),
      close: (now) => node.close(now ? 0 : undefined).then(() => lock?.release()),
    };
  } catch (error) {
    lock?.release();
    throw error;
  }
}
