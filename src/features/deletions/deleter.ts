/**
 * The job that carries deletions out. They take turns: each turn reads the list at quorum, deletes for a second, and
 * records its progress. Repeating any part is harmless, so it needs no lock, and another node can take over at any time.
 */

import { Args } from '../../commands/args.ts';
import { CommandError } from '../../commands/errors.ts';
import { slotOfCursor } from '../../commands/keys/scan-tokens.ts';
import type { Reply } from '../../commands/reply.ts';
import { isCommandFailure } from '../../dispatch/command-failure.ts';
import { monotonicMs } from '../../env/env.ts';
import type { Client } from '../../dispatch/client.ts';
import { READ_ONLY } from '../../dispatch/following.ts';
import { standInFor } from '../../dispatch/no-connection.ts';
import {
  type CommandHost,
  runAtQuorum,
  type ScannedKeys,
  scanPrefix,
  throwIfError,
} from '../../dispatch/own-commands.ts';
import type { SharedValue } from '../../dispatch/shared/shared-value.ts';
import type { JobContext, Jobs } from '../../util/jobs.ts';
import { SWAPPED } from './commands.ts';
import {
  type Deletion,
  type DeletionList,
  entryAtTurn,
  entryOf,
  isRunning,
  type Progress,
  withTurn,
} from './deletion-list.ts';

const TURN_MS = 1_000;

/** The pause after a failure, and between two checks of whether this node should work. */
const WAIT_MS = 250;

const SCAN_COUNT = 512;
const KEYS_AT_ONCE = 64;

export interface DeleterDeps extends CommandHost {
  readonly jobs: Jobs;
  readonly list: SharedValue<DeletionList>;
  isResponsible(): boolean;
}

export class Deleter {
  /** By this process. */
  deletedKeys = 0;
  private readonly deps: DeleterDeps;
  private hasJob = false;

  constructor(deps: DeleterDeps) {
    this.deps = deps;
  }

  get running(): DeletionList {
    return this.deps.list.known?.filter(isRunning) ?? [];
  }

  /** Starts the job if there is work. It ends with the last deletion. */
  wake(): void {
    if (this.hasJob || this.running.length === 0) return;
    this.hasJob = true;
    const isTransient = (error: unknown): boolean => error instanceof CommandError;
    this.deps.jobs.job({ name: 'delete-prefix', isTransient }, async (job) => {
      while (this.running.length > 0) {
        for (const target of this.running) if (this.mayWork) await this.takeTurn(target, job);
        await job.sleep(this.mayWork ? 0 : WAIT_MS);
      }
      this.hasJob = false;
    });
  }

  private get mayWork(): boolean {
    const { server } = this.deps;
    return this.deps.isResponsible() && server.pause.mode === 'none' && !server.isClosing;
  }

  private async takeTurn(target: Deletion, job: JobContext): Promise<void> {
    const { list, server } = this.deps;
    const deletion = entryOf(await list.read(), target);
    if (deletion === undefined || !isRunning(deletion)) return;
    const progress = await this.advance(deletion, job);
    const after = await list.change((all) => withTurn(all, deletion, progress), { isQuiet: isRunning(progress) });
    if (progress.error !== null) await job.sleep(WAIT_MS);
    if (entryOf(after, deletion)?.state !== 'done') return;
    server.env.log.info('finished deleting the keys of a prefix', { event: 'data', keys: progress.deleted });
  }

  private async advance(deletion: Deletion, job: JobContext): Promise<Progress> {
    const { server, list } = this.deps;
    const endMs = monotonicMs(server.env.clock) + TURN_MS;
    const countBefore = this.deletedKeys;
    let { cursor } = deletion;
    // With a cursor that it has forgotten, SCAN would no longer use the order of an ordered prefix.
    if (slotOfCursor(cursor) === 0 && server.scanTokens.keyOf(cursor) === undefined) cursor = 0;
    const progress = (state: Progress['state'], error: string | null = null): Progress => ({
      state,
      cursor,
      deleted: deletion.deleted + this.deletedKeys - countBefore,
      error,
    });
    try {
      do {
        const { next, keys } = await this.scan(deletion, cursor);
        for (let at = 0; at < keys.length; at += KEYS_AT_ONCE) {
          await job.rest();
          if (!this.mayWork || entryAtTurn(list.known ?? [], deletion)?.state !== 'running') return progress('running');
          await this.deleteOlder(deletion, keys.slice(at, at + KEYS_AT_ONCE));
        }
        cursor = next;
        if (cursor === 0) return progress('done');
        await job.rest();
      } while (monotonicMs(server.env.clock) < endMs);
      return progress('running');
    } catch (error) {
      if (!isCommandFailure(error)) throw error;
      return progress('running', error.message);
    }
  }

  private async scan(deletion: Deletion, cursor: number): Promise<ScannedKeys> {
    const client = this.clientIn(deletion);
    const scanned = await scanPrefix(this.deps, client, { prefix: deletion.prefix, cursor, count: SCAN_COUNT });
    if (this.deps.server.keyspace.physicalDatabase(client.database) !== deletion.database)
      throw new CommandError(SWAPPED);
    return scanned;
  }

  private async deleteOlder(deletion: Deletion, keys: readonly Uint8Array[]): Promise<void> {
    if (this.deps.server.following.isOn) throw new CommandError(READ_ONLY);
    const client = this.clientIn(deletion);
    const deleteOne = (key: Uint8Array): Promise<Reply> => {
      const words = Args.ofList(['kv.delolder', key, String(deletion.cutoff), String(deletion.database)]);
      return runAtQuorum(this.deps, client, words);
    };
    const replies = await Promise.all(keys.map(deleteOne));
    this.deletedKeys += replies.filter((reply) => reply === 1).length;
    replies.forEach(throwIfError);
  }

  private clientIn({ database }: Deletion): Client {
    const { server } = this.deps;
    return standInFor(server, { isResp3: false, database: server.keyspace.logicalDatabase(database) });
  }
}
