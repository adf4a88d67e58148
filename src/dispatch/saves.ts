/**
 * SAVE, BGSAVE and BGREWRITEAOF, and what INFO and LASTSAVE report about them. Every write is in the log already, so
 * a save is a checkpoint: a consistent copy of the store. The newest `checkpoint-keep` are kept. A process of its own
 * then writes the checkpoint as an RDB file, `dbfilename`, which is where scripts and Redis look for a copy.
 *
 * Invariants: one save at a time; `lastSaveMs` and `lastCheckpoint` describe saves that are complete and durable.
 */

import { join, resolve } from 'node:path';
import { CheckpointKeep } from '../engine/checkpoint-keep.ts';
import type { Config } from '../config/config.ts';
import type { Env } from '../env/env.ts';
import type { Machine } from './machine.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';

/** What `kvorum export` leaves if it is killed, and files for clients that were not sent. */
const HALF_FILE = /^(?:temp-[0-9a-f]{8}|sync-[0-9a-f]{12})\.rdb$/;
const HALF_EXPORT = /^temp-[0-9a-f]{8}\.rdb$/;
const HALF_COPY = /^export-[0-9a-f]{8}$/;

const PARTIAL = "this node holds only a part of the cluster's keys";
const STOPPING = 'the server is shutting down';

/** Digits of the node's name in the names of its checkpoints. */
const OWNER_DIGITS = 8;

/** The checkpoint directory, as an absolute path. */
function checkpointDirectory(config: Config): string {
  const given = config.get('checkpoint-dir');
  return resolve(given === '' ? `${config.get('dir')}/checkpoints` : given);
}

/** The operator has ended the work, by BGSAVE CANCEL or by stopping the server. */
class Cancelled extends Error {}

/** State of one kind of background work. */
class Work {
  isRunning = false;
  /** On the monotonic clock. */
  startedUs = 0;
  /** Duration of the last one in seconds; -1: there was none. */
  lastSeconds = -1;
  isLastGood = true;

  secondsSoFar(nowUs: number): number {
    return this.isRunning ? Math.floor((nowUs - this.startedUs) / 1_000_000) : -1;
  }
}

export class Saves {
  readonly save = new Work();
  readonly rewrite = new Work();
  /** Successful saves. */
  count = 0;
  /** Wall clock at the end of the last save, or at the start of the server before the first one. */
  lastSaveMs: number;
  /** Directory of this process's last checkpoint; empty: there was none. */
  lastCheckpoint = '';
  private readonly env: Env;
  private readonly keyspace: Keyspace;
  private readonly config: Config;
  private readonly machine: Pick<Machine, 'runTool'>;
  /** Whether this node has all keys; in a cluster it may have only some. */
  private readonly hasAll: () => boolean;
  private readonly checkpoints: CheckpointKeep;
  private changesAtLastSave = 0;
  private readonly running = new Set<Promise<void>>();
  private readonly stopping = new AbortController();
  /** Belongs to the latest save. */
  private cancelling = new AbortController();

  constructor(options: {
    env: Env;
    keyspace: Keyspace;
    config: Config;
    nodeId: string;
    machine: Pick<Machine, 'runTool'>;
    hasAll: () => boolean;
  }) {
    const { env, keyspace, config, nodeId } = options;
    this.machine = options.machine;
    this.hasAll = options.hasAll;
    this.env = env;
    this.keyspace = keyspace;
    this.config = config;
    this.lastSaveMs = env.clock.wallMs();
    this.checkpoints = new CheckpointKeep({
      disk: env.disk,
      timers: env.timers,
      log: env.log,
      store: keyspace.store,
      directory: checkpointDirectory(config),
      owner: nodeId.slice(0, OWNER_DIGITS),
    });
  }

  get changesSinceLastSave(): number {
    return this.keyspace.changes - this.changesAtLastSave;
  }

  /** Removes what an earlier process has left unfinished; failures are logged. */
  async tidy(): Promise<void> {
    try {
      this.removeHalfFiles(HALF_FILE);
    } catch (error) {
      this.env.log.warn('failed to remove an incomplete RDB file of an earlier run', { reason: String(error) });
    }
    try {
      await this.checkpoints.removeHalfDone();
    } catch (error) {
      this.env.log.warn('failed to remove an incomplete checkpoint of an earlier run', { reason: String(error) });
    }
  }

  private removeHalfFiles(files: RegExp): void {
    const { disk } = this.env;
    const directory = resolve(this.config.get('dir'));
    for (const name of disk.exists(directory) ? disk.list(directory) : []) {
      const path = join(directory, name);
      if (files.test(name)) disk.unlink(path);
      else if (HALF_COPY.test(name)) {
        for (const each of disk.list(path)) disk.unlink(join(path, each));
        disk.removeDirectory(path);
      }
    }
  }

  /** Rejects with the reason when it fails. `isOnlyCheckpoint`: without the RDB file. Requires: no save is running. */
  takeSave(isOnlyCheckpoint = false): Promise<void> {
    return this.run(this.save, async () => {
      const changes = this.keyspace.changes;
      const keep = this.config.get('checkpoint-keep');
      if (keep === 0) await this.keyspace.store.flush();
      else this.lastCheckpoint = await this.checkpoints.take(keep);
      if (!isOnlyCheckpoint) await this.writeRdb(keep === 0 ? undefined : this.lastCheckpoint);
      this.count++;
      this.changesAtLastSave = changes;
      this.lastSaveMs = this.env.clock.wallMs();
      this.env.log.info('saved', {
        event: 'backup',
        checkpoint: keep === 0 ? 'none, checkpoint-keep is 0' : this.lastCheckpoint,
      });
    });
  }

  /** Gives up the RDB file of the running save. Its checkpoint is still completed. */
  cancelSave(): void {
    this.cancelling.abort();
  }

  /** Logs why the work of `command` has not completed. Work that the operator has ended is no error. */
  logFailure(command: string, error: unknown): void {
    if (error instanceof Cancelled) this.env.log.info(`${command} was cancelled`, { reason: error.message });
    else this.env.log.error(`${command} failed`, { reason: String(error) });
  }

  /** Writes an RDB file of the current data. The caller must delete it. */
  async makeRdb(what: 'everything' | 'functions'): Promise<string> {
    const { runTool } = this.machine;
    if (runTool === undefined) throw new Error('this server cannot start the process that writes the RDB file');
    if (!this.hasAll()) throw new Error(`${PARTIAL}: use kvorum export --server`);
    const keep = this.config.get('checkpoint-keep');
    if (keep === 0) throw new Error('the RDB file is made from a checkpoint, but checkpoint-keep is 0');
    const path = join(
      resolve(this.config.get('dir')),
      `sync-${Buffer.from(this.env.random.bytes(6)).toString('hex')}.rdb`,
    );
    await this.run(this.save, async () => {
      this.lastCheckpoint = await this.checkpoints.take(keep);
      await runTool(
        [
          'export',
          path,
          '--dir',
          this.lastCheckpoint,
          ...this.wishes,
          ...(what === 'functions' ? ['--functions'] : []),
        ],
        this.cancelling.signal,
      );
    });
    return path;
  }

  /**
   * Writes `dbfilename`. If it cannot be current, an older file of this name is set aside: a script that copies it must
   * not take it for the data.
   */
  private async writeRdb(checkpoint: string | undefined): Promise<void> {
    const { runTool } = this.machine;
    if (runTool === undefined) return;
    const { disk, log } = this.env;
    const path = join(resolve(this.config.get('dir')), this.config.get('dbfilename'));
    const isWanted = this.config.get('save-rdb');
    if (isWanted && checkpoint !== undefined && this.hasAll()) {
      await runTool(['export', path, '--dir', checkpoint, '--replace', ...this.wishes], this.cancelling.signal);
      return;
    }
    if (!disk.exists(path)) return;
    disk.rename(path, `${path}.old`);
    const reason = !isWanted ? 'save-rdb is no' : checkpoint === undefined ? 'checkpoint-keep is 0' : PARTIAL;
    log.warn('renamed an outdated RDB file so that it is not mistaken for current data', {
      file: `${path}.old`,
      reason,
    });
  }

  /** For whom the file is. The checkpoint has all siblings, so they do not make a save fail. */
  private get wishes(): readonly string[] {
    const format = this.config.get('dump-format');
    return ['--newest-sibling', ...(format === 'auto' ? [] : ['--for', format])];
  }

  /** The log needs no rewriting; this writes the memtable out, so that a restart has less to replay. */
  takeRewrite(): Promise<void> {
    return this.run(this.rewrite, () => this.keyspace.store.flush());
  }

  /** Settles when nothing runs any more; nothing new starts, and an RDB file that is being written is given up. */
  async stop(): Promise<void> {
    this.stopping.abort();
    this.cancelSave();
    await Promise.allSettled(this.running);
  }

  private async run(work: Work, body: () => Promise<void>): Promise<void> {
    if (this.stopping.signal.aborted) throw new Cancelled(STOPPING);
    if (work === this.save) this.cancelling = new AbortController();
    work.isRunning = true;
    work.startedUs = this.env.clock.monotonicUs();
    const running = body();
    this.running.add(running);
    try {
      await running;
      work.isLastGood = true;
    } catch (error) {
      if (work === this.save && this.cancelling.signal.aborted) {
        this.removeHalfFiles(HALF_EXPORT);
        throw new Cancelled(this.stopping.signal.aborted ? STOPPING : 'BGSAVE CANCEL has ended the save');
      }
      work.isLastGood = false;
      throw error;
    } finally {
      work.lastSeconds = work.secondsSoFar(this.env.clock.monotonicUs());
      work.isRunning = false;
      this.running.delete(running);
    }
  }
}
