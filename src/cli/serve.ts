/**
 * Runs a server as a process, with its log, pid file, metrics, signals and service manager. The server is a node, or the
 * supervisor of several (shards/).
 *
 * SIGTERM and SIGINT stop the server, and a second one exits immediately. SIGHUP and SIGUSR1 reopen the log file.
 */

import cluster from 'node:cluster';
import { Config, ConfigError } from '../config/config.ts';
import { planMemory } from '../config/memory-budget.ts';
import { countShards } from '../config/shard-options.ts';
import { readCores } from '../env/cores.ts';
import { NodeDisk } from '../env/disk.ts';
import { type Disk, messageOf } from '../env/env.ts';
import { type HttpPage, servePages } from '../env/http-page.ts';
import { createNodeEnv } from '../env/node-env.ts';
import {
  notifySupervisor,
  removePidFile,
  type Supervisor as ServiceManager,
  supervisorOf,
  writePidFile,
} from '../env/service.ts';
import { onStopSignals } from '../env/stop-signals.ts';
import { collectGarbage } from '../env/v8-flags.ts';
import { readMachine, readMemoryLimit } from '../node/process-facts.ts';
import { checkShards } from './shards/shard-config.ts';
import { CONTENT_TYPE, expositionOf } from '../admin/metrics/exposition.ts';
import { storedShards } from '../tools/stored-shards.ts';
import { isInBackground, startInBackground, tellForeground } from './daemon.ts';
import { type NodeLog, openProcessLog } from './log.ts';
import { startNodeProcess } from './node-process.ts';
import type { Served } from './served.ts';
import { SHARD_FLAG } from './shards/calls.ts';
import { whyUnusable } from './shards/shard-directories.ts';
import { serveShard } from './shards/shard-main.ts';
import { Supervisor } from './shards/supervisor.ts';
import { announce, announceShards } from './start-up.ts';

/** Where a process in the background writes its id unless `pidfile` says otherwise. */
const DAEMON_PID_FILE = '/var/run/kvorum.pid';

interface Program {
  /** The path of main.ts, as it runs. */
  readonly program: string;
  readonly argv: readonly string[];
  readonly version: string;
}

/** Returns the exit code if the server cannot start; otherwise the process continues, and ends by itself. */
export async function serve(line: Parameters<typeof Config.load>[1], program: Program): Promise<number> {
  const { argv, version } = program;
  // The files of the source and its bytecode are still in memory, and an idle process might never collect them.
  collectGarbage();
  if (cluster.isWorker && argv[0] === SHARD_FLAG) {
    serveShard(Number(argv[1]), version);
    return 0;
  }
  try {
    const disk = new NodeDisk();
    const config = Config.load(disk, line);
    const shards = supervisedShards(disk, config);
    // Too few ports or too little memory are reported like any other mistake, before the process detaches.
    if (shards === undefined) planMemory(config, Number.POSITIVE_INFINITY);
    else checkShards(config, shards);
    const obstacle = shards === undefined ? undefined : whyUnusable(disk, config);
    if (obstacle !== undefined) return refuse(obstacle);
    return await (isDaemon(config) ? startInBackground(program.program, argv) : serveHere(config, program, shards));
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    return refuse(`the configuration cannot be used:\n${error.message.replaceAll(/^/gm, '  ')}`);
  }
}

/** Returns the number of shards, or undefined for a single process. Even one needs a supervisor to retire others. */
function supervisedShards(disk: Disk, config: Config): number | undefined {
  const memoryBytes = config.get('memory-budget') || readMemoryLimit() / 2;
  const count = countShards(config.get('shards'), { cores: readCores(), memoryBytes });
  return count > 1 || storedShards(disk, config.get('dir')).length > 0 ? count : undefined;
}

/** A service manager that waits for this process to be ready needs it to stay in the foreground. */
function isDaemon(config: Config): boolean {
  return config.get('daemonize') && !isInBackground && supervisorOf(config.get('supervised')).supervisor === 'no';
}

async function serveHere(config: Config, program: Program, shards: number | undefined): Promise<number> {
  let log: NodeLog;
  try {
    log = await openProcessLog(config);
  } catch (error) {
    return refuse(`the log cannot be written: ${messageOf(error)}; see logfile`);
  }
  for (const warning of config.warnings) log.warn(warning);
  try {
    const service = new Service(config, log);
    await (shards === undefined ? service.startNode(program) : service.startShards(program, shards));
    tellForeground();
    return 0;
  } catch (error) {
    log.error('the node could not start', { reason: messageOf(error) });
    // Standard output has it already.
    const code = config.get('logfile') === '' && !isInBackground ? 1 : refuse(messageOf(error));
    // The supervisor may still have timers.
    return shards === undefined ? code : process.exit(code);
  }
}

class Service {
  private readonly config: Config;
  private readonly log: NodeLog;
  private readonly manager: ServiceManager;
  /** Empty: none. */
  private pidFile = '';
  private isSignalled = false;
  private isEnding = false;

  constructor(config: Config, log: NodeLog) {
    this.config = config;
    this.log = log;
    const { supervisor, missing } = supervisorOf(config.get('supervised'));
    this.manager = supervisor;
    if (missing === undefined) return;
    log.warn(`supervised ${config.get('supervised')}: no supervisor to notify, since ${missing} is not set`);
  }

  async startNode({ version }: Program): Promise<void> {
    const { config, log } = this;
    const machine = readMachine(this.manager, config.get('memory-budget'));
    const running = await startNodeProcess({ config, log, version, machine, exit: (code) => this.finish(code) });
    await this.serveMetrics(running);
    this.writePidFile();
    announce(log, running.node, config, version);
    this.endOnSignals(running);
    notifySupervisor(this.manager, 'ready', log);
  }

  async startShards({ program, version }: Program, count: number): Promise<void> {
    const { config, log } = this;
    const supervisor: Supervisor = new Supervisor({
      env: createNodeEnv({ log }),
      config,
      count,
      program,
      supervised: this.manager,
      onShutdown: (now) => this.end(supervisor, now),
    });
    // The first shards serve clients before the last has started, so a signal must stop them in order already.
    this.endOnSignals(supervisor);
    await supervisor.start();
    if (this.isEnding) return;
    await this.serveMetrics(supervisor);
    this.writePidFile();
    announceShards(log, config, { version, count });
    notifySupervisor(this.manager, 'ready', log);
  }

  /** A port that is taken is only a warning: clients are served all the same. */
  private async serveMetrics(served: Served): Promise<void> {
    const { config, log } = this;
    const port = config.get('metrics-port');
    const host = config.get('metrics-bind');
    if (port === 0) return;
    const pages = new Map([
      [
        '/metrics',
        async () => ({ status: 200, contentType: CONTENT_TYPE, text: expositionOf(await served.metrics()) }),
      ],
      ['/live', async () => probePage(await served.whyNotLive())],
      ['/ready', () => this.readyPage(served)],
      ['/ready?drain=404', () => this.drainPage(served)],
    ]);
    try {
      await servePages(host, port, pages);
      log.info('serving metrics for Prometheus', { page: `http://${host}:${port}/metrics` });
    } catch (error) {
      log.warn('failed to serve metrics for Prometheus: check metrics-port and metrics-bind', {
        reason: messageOf(error),
      });
    }
  }

  private async readyPage(served: Served): Promise<HttpPage> {
    return probePage(this.isSignalled ? 'the node is shutting down' : await served.whyNotReady());
  }

  /** To HAProxy, 404 means that a server takes no new clients, but that its connections must not be cut. */
  private async drainPage(served: Served): Promise<HttpPage> {
    const [page, isFailing] = await Promise.all([this.readyPage(served), served.isFailing()]);
    return page.status === 200 || isFailing ? page : { ...page, status: 404 };
  }

  private writePidFile(): void {
    const path = this.config.get('pidfile');
    this.pidFile = path === '' && isInBackground ? DAEMON_PID_FILE : path;
    if (this.pidFile === '') return;
    const reason = writePidFile(this.pidFile);
    if (reason !== undefined) this.log.warn('the pid file cannot be written', { path: this.pidFile, reason });
  }

  private endOnSignals(served: Served): void {
    const signalled = (signal: NodeJS.Signals): void => {
      if (this.isSignalled) process.exit(1);
      this.isSignalled = true;
      this.log.info(`${signal}: shutting down; a second signal exits immediately`);
      const delayMs = this.config.get('shutdown-delay');
      if (delayMs === 0) this.end(served, false);
      else {
        served.retire();
        this.log.info('serving clients until shutdown-delay has passed', { ms: delayMs });
        createNodeEnv({ log: this.log }).timers.after(delayMs, () => this.end(served, false));
      }
    };
    onStopSignals(['SIGTERM', 'SIGINT'], signalled);
  }

  private end(served: Served, now: boolean): void {
    if (this.isEnding) return;
    this.isEnding = true;
    notifySupervisor(this.manager, 'stopping', this.log);
    served.close(now).then(
      () => this.finish(0),
      (error: unknown) => {
        this.log.error('the shutdown failed', { reason: messageOf(error) });
        process.exit(1);
      },
    );
  }

  private finish(code: number): void {
    if (this.pidFile !== '') removePidFile(this.pidFile);
    this.log.info('bye');
    process.exit(code);
  }
}

/** The answer to a health check of a load balancer or container runtime. */
function probePage(problem: string | undefined): HttpPage {
  return { status: problem === undefined ? 200 : 503, contentType: 'text/plain', text: `${problem ?? 'ok'}\n` };
}

function refuse(reason: string): number {
  tellForeground(reason);
  console.error(`kvorum: ${reason}`);
  return 1;
}
