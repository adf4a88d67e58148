/**
 * Turns the change logs into a follower's commands, in rounds: it merges the entries that have come, reads their keys,
 * and sends what those hold now. The commands of a round may be applied twice, or to a copy that is newer.
 */

import type { Server } from '../../dispatch/server-state.ts';
import { monotonicMs } from '../../env/env.ts';
import type { LogPlace, LogReader, LogStep } from '../../features/change-feed/log-reader.ts';
import { maxOf, minOf } from '../../util/arrays.ts';
import { bytesOf } from '../../util/bytes.ts';
import type { JobContext } from '../../util/jobs.ts';
import type { Abilities } from './abilities.ts';
import { type ChangedKey, ChangedKeys } from './changed-keys.ts';
import { Completeness } from './completeness.ts';
import type { Flushes } from './flushes.ts';
import type { FollowerKeys } from './follower-keys.ts';
import type { Output } from './output.ts';
import { imageForm, type KeyImage } from './reads/key-image.ts';
import type { SourceReads, WantedKey } from './source-reads.ts';

/** The pause after a round that has reached the ends of the logs. Writes then need not notify anyone. */
export const POLL_MS = 40;

const ENTRIES_AT_ONCE = 2_000;
const WITNESS_MS = 1_000;

/** A round gathers entries for at most this long. */
const GATHER_MS = 5_000;

/** The bytes of the cells in one request. */
const MAX_REQUEST_BYTES = 64 * 1024;

export interface ChangeStreamDeps {
  readonly server: Server;
  readonly job: JobContext;
  readonly logs: LogReader;
  readonly reads: SourceReads;
  readonly flushes: Flushes;
  readonly keys: FollowerKeys;
  readonly output: Output;
  readonly abilities: Abilities;
}

export interface Round {
  /** The commands so far have all changes up to this place, and all writes that were acknowledged before this time. */
  readonly place: LogPlace;
  readonly completeAtMs: number | undefined;
  readonly hasMore: boolean;
}

/** The cells of a key that have yet to be read. */
interface Task extends WantedKey {
  readonly changed: ChangedKey;
  readonly left: readonly string[];
}

export class ChangeStream {
  private readonly deps: ChangeStreamDeps;
  private readonly completeness = new Completeness();
  private place: LogPlace;
  private next = new ChangedKeys();
  private witnessedMs = 0;

  constructor(deps: ChangeStreamDeps, place: LogPlace) {
    this.deps = deps;
    this.place = place;
  }

  /** Rejects with `LostPlace`, or like its reads and its output. */
  async round(): Promise<Round> {
    await this.renewWitnesses();
    const before = { place: this.place, completeAtMs: this.completeness.atMs };
    const changed = this.next;
    this.next = new ChangedKeys();
    const { flushed, hasMore } = await this.gather(changed);
    if (flushed.size > 0) await this.replace([...flushed]);
    if (changed.haveFunctionsChanged) await this.sendFunctions();
    let tasks = changed.keys.map((key) => this.taskOf(key, key.cells && [...key.cells]));
    while (tasks.length > 0) tasks = await this.send(tasks);
    if (this.next.keys.length > 0) return { ...before, hasMore };
    return { place: this.place, completeAtMs: this.completeness.atMs, hasMore };
  }

  /** Makes the place notice a disk that is rolled back behind what has been sent. */
  private async renewWitnesses(): Promise<void> {
    const { server, logs, reads } = this.deps;
    const { place } = this;
    if (monotonicMs(server.env.clock) - this.witnessedMs < WITNESS_MS) return;
    this.witnessedMs = monotonicMs(server.env.clock);
    const witnesses = await reads.retrying(async () =>
      logs.nextWitnesses(place.witnesses, await logs.rosterFor(place)),
    );
    this.place = { ...place, witnesses };
  }

  private async sendFunctions(): Promise<void> {
    const { output, reads } = this.deps;
    output.add(['FUNCTION', 'RESTORE', await reads.functions(), 'FLUSH']);
    await output.flush();
  }

  private async gather(changed: ChangedKeys): Promise<{ flushed: Set<number>; hasMore: boolean }> {
    const { server, job, flushes } = this.deps;
    const untilMs = monotonicMs(server.env.clock) + GATHER_MS;
    const flushed = new Set<number>();
    for (;;) {
      const { entries, hasMore } = await this.readLogs();
      for (const entry of entries) changed.add(entry);
      const found = await flushes.findIn(entries);
      for (const database of found) flushed.add(database);
      // Until a flush has reached all slots, the keys of the others would be copied in vain.
      const isFlushing = found.length > 0 && server.rows?.isShared === true;
      if (changed.isFull || !(hasMore || isFlushing) || monotonicMs(server.env.clock) > untilMs)
        return { flushed, hasMore };
      await (hasMore ? job.rest() : job.sleep(POLL_MS));
    }
  }

  private async readLogs(): Promise<LogStep> {
    const { server, logs, reads } = this.deps;
    const { place } = this;
    const atMs = monotonicMs(server.env.clock);
    const step = await reads.retrying(async () => logs.next(place, await logs.rosterFor(place), ENTRIES_AT_ONCE));
    this.place = step.place;
    if (step.hasMore) return step;
    const pages = [...step.pages.values()];
    this.completeness.reachEnds({
      atMs,
      newest: maxOf(pages.map(({ upTo }) => upTo)),
      unwrittenSince: minOf(pages.map(({ unwrittenSince = Infinity }) => unwrittenSince)),
    });
    return step;
  }

  /**
   * The follower may already have keys that were written after a flush, and has no command that spares them. So it gets
   * the databases anew, in one transaction.
   */
  private async replace(databases: readonly number[]): Promise<void> {
    const { server, reads, keys, output, abilities } = this.deps;
    const isAll = databases.length === server.config.get('databases');
    output.add(['MULTI']);
    if (isAll) output.add(['FLUSHALL']);
    for (const database of databases) {
      keys.forgetDatabase(database);
      if (!isAll && database < abilities.databases) {
        output.select(database);
        output.add(['FLUSHDB']);
      }
      for await (const some of reads.keys(database)) {
        await reads.eachImage(
          some,
          (key, image) => this.add(key, image),
          () => output.flush(),
        );
      }
    }
    output.add(['EXEC']);
    await output.flush();
  }

  /** Returns the tasks for what did not fit. */
  private async send(tasks: readonly Task[]): Promise<Task[]> {
    const { reads, output } = this.deps;
    const further: Task[] = [];
    const take = (task: Task, image: KeyImage): undefined => {
      this.add(task, image);
      if (image.postponed.length > 0) this.next.postpone(task.changed, image.postponed);
      const left = image.form === imageForm.COMMANDS ? [...image.rest, ...task.left] : [];
      if (left.length > 0) further.push(this.taskOf(task.changed, left));
    };
    await reads.eachImage(tasks, take, () => output.flush());
    return further;
  }

  private taskOf(changed: ChangedKey, cells: readonly string[] | undefined): Task {
    const { key, type, since, postponed } = changed;
    const task = { changed, database: this.deps.server.keyspace.logicalDatabase(changed.database), key, left: [] };
    if (cells === undefined) return task;
    let [count, bytes] = [0, 0];
    while (count < cells.length && bytes < MAX_REQUEST_BYTES) bytes += (cells[count++] as string).length;
    const part = { type, since, cells: cells.slice(0, count), postponed, outline: this.deps.keys.outlineOf(task) };
    return { ...task, part, left: cells.slice(count) };
  }

  private add(wanted: WantedKey, image: KeyImage): undefined {
    const { keys, output, abilities } = this.deps;
    const { form, body, expiresAtMs } = image;
    const key = bytesOf(wanted.key);
    keys.note(wanted, image);
    if (wanted.database >= abilities.databases) return;
    output.select(wanted.database);
    if (form === imageForm.COMMANDS) output.addEncoded(body);
    else if (form === imageForm.STRING)
      output.add(['SET', key, body, ...(expiresAtMs > 0 ? ['PXAT', expiresAtMs] : [])]);
    else if (form === imageForm.PAYLOAD) output.add(['RESTORE', key, expiresAtMs, body, 'REPLACE', 'ABSTTL']);
    else output.add(['DEL', key]);
  }
}
