/**
 * Runs a node as a process, with its log, directory lock, pid file, signals and supervisor.
 *
 * SIGTERM and SIGINT stop the node, and a second one exits immediately. SIGHUP and SIGUSR1 reopen the log file.
 */

import { messageOf } from '../env/env.ts';
import { isatty } from 'node:tty';
import { Config, ConfigError } from '../config/config.ts';
import { planMemory } from '../config/memory-budget.ts';
import { LmdbManifest } from '../engine/manifest/lmdb.ts';
import { followLoopDelay, type HttpPage, servePages } from '../env/http-page.ts';
import { createNodeEnv } from '../env/node-env.ts';
import { type DirectoryLock, lockDirectory } from '../env/lock.ts';
import {
  notifySupervisor,
  removePidFile,
  type Supervisor,
  supervisorOf,
  Syslog,
  writePidFile,
} from '../env/service.ts';
import { tuneV8 } from '../env/v8-flags.ts';
import { createLog, type NodeLog } from './log.ts';
import { syslogEntry } from './log-format.ts';
import { isInBackground, startInBackground, tellForeground } from './daemon.ts';
import { announce, boundClients } from './start-up.ts';
import { Node } from '../node/node.ts';
import { importAtStart } from '../node/start-import.ts';
import { readMachine } from '../node/machine.ts';
import { heapGuard } from '../keyspace/rows/heap-guard.ts';
import { CONTENT_TYPE } from '../server/metrics/exposition.ts';
import { randomizeRowHash } from '../repl/register/row-records.ts';
import { warmUpLua } from '../run/scripts/lua-warm-up.ts';
import { NodeDisk } from '../env/disk.ts';

/** Where a process in the background writes its id unless `pidfile` says otherwise. */
const DAEMON_PID_FILE = '/var/run/kvorum.pid';

/** First code of syslog's facilities local0 to local7; user is 1. */
const LOCAL_0 = 16;

/** Returns the exit code if the node cannot start; otherwise the process continues, and ends by itself. */
export async function serve(
  line: Parameters<typeof Config.load>[1],
  { program, argv, version }: { program: string; argv: readonly string[]; version: string },
): Promise<number> {
  try {
    const config = Config.load(new NodeDisk(), line);
    // A budget that is too small is reported like any other mistake, before the process detaches.
    planMemory(config, Number.POSITIVE_INFINITY);
    return await (isDaemon(config) ? startInBackground(program, argv) : serveHere(config, version));
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    return refuse(`the configuration cannot be used:\n${error.message.replaceAll(/^/gm, '  ')}`);
  }
}

/** A supervisor that waits for this process to be ready needs it to stay in the foreground. */
function isDaemon(config: Config): boolean {
  return config.get('daemonize') && !isInBackground && supervisorOf(config.get('supervised')).supervisor === 'no';
}

async function serveHere(config: Config, version: string): Promise<number> {
  let log: NodeLog;
  try {
    log = await openLog(config);
  } catch (error) {
    return refuse(`the log cannot be written: ${messageOf(error)}; see logfile`);
  }
  config.onChange('loglevel', (level) => log.setLevel(level));
  for (const signal of ['SIGHUP', 'SIGUSR1'] as const) {
    process.on(signal, () => {
      log.reopen();
      log.info(`${signal}: reopened the log file`);
    });
  }
  for (const warning of config.warnings) log.warn(warning);
  process.on('uncaughtException', (error) => {
    log.error('exiting because of an internal error; acknowledged writes are in the WAL', { stack: error.stack });
    process.exit(1);
  });
  try {
    await new Service(config, log).start(version);
    tellForeground();
    return 0;
  } catch (error) {
    log.error('the node could not start', { reason: messageOf(error) });
    // Standard output has it already.
    return config.get('logfile') === '' && !isInBackground ? 1 : refuse(messageOf(error));
  }
}

async function openLog(config: Config): Promise<NodeLog> {
  const facility = config.get('syslog-facility');
  const code = facility === 'user' ? 1 : LOCAL_0 + Number(facility.slice('local'.length));
  const syslog = new Syslog(config.get('syslog-ident'), (reason) => {
    log.warn('cannot log to syslog: this needs the logger program from util-linux', { reason });
  });
  const copy = (json: string): void => {
    const { severity, text } = syslogEntry(json);
    syslog.write(code * 8 + severity, text);
  };
  const log = await createLog({
    level: config.get('loglevel'),
    format: config.get('log-format'),
    file: config.get('logfile'),
    isTerminal: isatty(1),
    name: 'kvorum',
    ...(config.get('syslog-enabled') ? { copy } : {}),
  });
  return log;
}

class Service {
  private readonly config: Config;
  private readonly log: NodeLog;
  private readonly supervisor: Supervisor;
  private lock: DirectoryLock | undefined = undefined;
  /** Empty: none. */
  private pidFile = '';

  constructor(config: Config, log: NodeLog) {
    this.config = config;
    this.log = log;
    const { supervisor, missing } = supervisorOf(config.get('supervised'));
    this.supervisor = supervisor;
    if (missing === undefined) return;
    log.warn(`supervised ${config.get('supervised')}: no supervisor to notify, since ${missing} is not set`);
  }

  async start(version: string): Promise<void> {
    const { config, log } = this;
    const machine = readMachine(this.supervisor, config.get('memory-budget'));
    tuneV8(planMemory(config, machine.memoryLimitBytes).budgetBytes);
    const env = createNodeEnv({ log });
    randomizeRowHash(env.random);
    warmUpLua(env.clock);
    env.disk.makeDirectory(config.get('dir'));
    await boundClients(config, machine.fileLimit, log);
    this.lock = await lockDirectory(config.get('dir'));
    if (this.lock === undefined)
      log.warn(
        'cannot lock the data directory, since its file system does not support sockets: ' +
          'a second process could open it',
      );
    let node: Node;
    heapGuard.watch(machine);
    const openManifest = (directory: string): LmdbManifest => LmdbManifest.open(env.disk, directory);
    try {
      await importAtStart({ env, openManifest }, config);
      node = await Node.start({
        env,
        config,
        version,
        machine,
        openManifest,
        onFatal(error) {
          log.error('the disk failed; exiting without acknowledging further writes', { reason: error.message });
          process.exit(1);
        },
        onShutdown: (failed) => this.finish(failed ? 1 : 0),
      });
    } catch (error) {
      this.lock?.release();
      throw error;
    }
    await this.serveMetrics(node);
    this.writePidFile();
    announce(log, node, config, version);
    this.endOnSignals(node);
    notifySupervisor(this.supervisor, 'ready', log);
  }

  /** A port that is taken is only a warning: clients are served all the same. */
  private async serveMetrics(node: Node): Promise<void> {
    const { config, log } = this;
    const port = config.get('metrics-port');
    const host = config.get('metrics-bind');
    if (port === 0) return;
    const loopDelay = followLoopDelay();
    const pages = new Map([
      ['/metrics', () => ({ status: 200, contentType: CONTENT_TYPE, text: node.metrics(loopDelay()) })],
      ['/live', () => probePage(undefined)],
      ['/ready', () => probePage(node.whyNotReady())],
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

  private writePidFile(): void {
    const path = this.config.get('pidfile');
    this.pidFile = path === '' && isInBackground ? DAEMON_PID_FILE : path;
    if (this.pidFile === '') return;
    const reason = writePidFile(this.pidFile);
    if (reason !== undefined) this.log.warn('the pid file cannot be written', { path: this.pidFile, reason });
  }

  private endOnSignals(node: Node): void {
    let isEnding = false;
    const end = (signal: NodeJS.Signals): void => {
      if (isEnding) process.exit(1);
      isEnding = true;
      this.log.info(`${signal}: shutting down; a second signal exits immediately`);
      notifySupervisor(this.supervisor, 'stopping', this.log);
      node.close().then(
        () => this.finish(0),
        (error: unknown) => {
          this.log.error('the shutdown failed', { reason: messageOf(error) });
          process.exit(1);
        },
      );
    };
    process.on('SIGTERM', end);
    process.on('SIGINT', end);
  }

  private finish(code: number): void {
    if (this.pidFile !== '') removePidFile(this.pidFile);
    this.lock?.release();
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
