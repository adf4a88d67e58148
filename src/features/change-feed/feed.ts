/** Builds the pages of the change feed: the logs say which keys to look at, and quorum reads say what they hold. */

import { slotOf } from '../../schema/slot.ts';
import { CommandError } from '../../commands/errors.ts';
import { MapReply, type Reply } from '../../commands/reply.ts';
import { syncStore } from '../../engine/store.ts';
import { tickEnd } from '../../env/env.ts';
import { type ChangeEntry, entryKind } from './log/change-entry.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { EVERY_DATABASE } from '../../keyspace/state/slot-marks.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { pushAll } from '../../util/arrays.ts';
import { bytesOf } from '../../util/bytes.ts';
import { ChosenReads, type ChosenReadsDeps } from './chosen-reads.ts';
import { type FeedCursor, NO_COPY } from './cursor.ts';
import { WITHOUT_VALUE } from './key-state.ts';
import { changeOf, copyTask, groupByRow, type KeyTask, tasksOf, versionText } from './key-tasks.ts';
import { hasSlot, type Scope } from './log-page.ts';
import { LogReader, type LogReaderDeps, type LogStep, LostPlace } from './log-reader.ts';

const READS_AT_ONCE = 128;

/** No further keys are read for a page that has reached this size. */
const PAGE_BYTES = 4 * 1024 * 1024;

const START_AGAIN = 'start again with KV.CHANGES START and its option COPY';
const FALLEN_BEHIND = `NOCURSOR some changes after this cursor are no longer kept; ${START_AGAIN}`;
const FOREIGN = `NOCURSOR this cursor is from another cluster, or from before a restore; ${START_AGAIN}`;
const OFF = 'ERR the change feed is off for this prefix; turn it on with KV.POLICY SET prefix CHANGES';

export type FeedDeps = ChosenReadsDeps & LogReaderDeps;

export interface PageRequest {
  readonly count: number;
  readonly withValues: boolean;
  mayRead(key: Uint8Array): boolean;
}

export interface FeedPage {
  readonly cursor: FeedCursor;
  readonly changes: readonly Reply[];
  /** False if the consumer has caught up. */
  readonly hasMore: boolean;
}

/**
 * Its methods reject with a `CommandError` or an `EngineError`, and the consumer's cursor is then as good as before.
 */
export class Feed {
  sentChanges = 0;
  lostCursors = 0;
  private readonly deps: FeedDeps;

  constructor(deps: FeedDeps) {
    this.deps = deps;
  }

  async start(scope: Scope, withCopy: boolean): Promise<FeedCursor> {
    const logs = new LogReader(this.deps, scope);
    // A node that is joining has no policies yet, and must not report that the feed is off.
    logs.roster();
    this.checkPolicy(scope);
    const place = await logs.start();
    await this.syncIfAlone();
    return { ...place, scope, copy: { database: withCopy ? 0 : NO_COPY, scan: 0 }, tasks: [] };
  }

  async read(before: FeedCursor, request: PageRequest): Promise<FeedPage> {
    try {
      return await this.readPage(before, request);
    } catch (error) {
      if (!(error instanceof LostPlace)) throw error;
      this.lostCursors++;
      throw new CommandError(error.isForeign ? FOREIGN : FALLEN_BEHIND);
    }
  }

  private async readPage(before: FeedCursor, request: PageRequest): Promise<FeedPage> {
    const logs = new LogReader(this.deps, before.scope);
    const roster = await logs.rosterFor(before);
    this.checkPolicy(before.scope);
    const reads = new ChosenReads(this.deps);
    let found: FeedPage = { cursor: before, changes: [], hasMore: true };
    if (before.tasks.length === 0) {
      found = await (before.copy.database === NO_COPY
        ? this.findChanged(before, await logs.next(before, roster, request.count), reads)
        : this.findExisting(before, request, reads));
    }
    const { changes, left } = await this.readKeys(found.cursor.tasks, request, reads);
    let { witnesses } = found.cursor;
    // The keys may show writes that were made after the logs were read.
    if (reads.bytes > 0 || found.changes.length > 0 || before.copy.database !== NO_COPY) {
      witnesses = await logs.nextWitnesses(witnesses, roster);
      await this.syncIfAlone();
    }
    this.sentChanges += found.changes.length + changes.length;
    return {
      cursor: { ...found.cursor, origin: roster.origins[0], tasks: left, witnesses },
      changes: [...found.changes, ...changes],
      hasMore: found.hasMore || left.length > 0,
    };
  }

  private checkPolicy({ prefix }: Scope): void {
    const { policies } = this.deps.server.keyspace.linkedKeys;
    if (!policies.some((policy) => policy.changes === true && prefix.startsWith(policy.prefix)))
      throw new CommandError(OFF);
  }

  /** No replica would bring back what a power failure takes from a node that is alone. */
  private async syncIfAlone(): Promise<void> {
    const { keyspace, rows } = this.deps.server;
    if (rows?.isShared !== true) await syncStore(keyspace.store);
  }

  /** Returns the flushes as changes, and the changed keys as the tasks of the cursor. */
  private async findChanged(
    cursor: FeedCursor,
    { place, entries, hasMore }: LogStep,
    reads: ChosenReads,
  ): Promise<FeedPage> {
    const { keyspace } = this.deps.server;
    const tasks = tasksOf(entries, (physical) => keyspace.logicalDatabase(physical));
    return { cursor: { ...cursor, ...place, tasks }, changes: await this.flushesOf(entries, reads), hasMore };
  }

  private async findExisting(cursor: FeedCursor, { count }: PageRequest, reads: ChosenReads): Promise<FeedPage> {
    const {
      scope,
      copy: { database, scan },
    } = cursor;
    const databases = this.deps.server.config.get('databases');
    const { next, keys } =
      database < databases ? await reads.scan(database, scan, scope.prefix, count) : { next: 0, keys: [] };
    const tasks = keys
      .filter((key) => hasSlot(scope, slotOf(bytesOf(key), 0, key.length)))
      .map((key) => copyTask(database, key));
    const following = next === 0 ? database + 1 : database;
    const copy = { database: following < databases ? following : NO_COPY, scan: next };
    return { cursor: { ...cursor, copy, tasks }, changes: [], hasMore: true };
  }

  private async flushesOf(entries: readonly ChangeEntry[], reads: ChosenReads): Promise<Reply[]> {
    const { keyspace } = this.deps.server;
    const flush = (physical: number, slot: number | null, version: Version): Reply =>
      new MapReply([
        ['kind', 'flush'],
        ['db', physical === EVERY_DATABASE ? null : keyspace.logicalDatabase(physical)],
        ['slot', slot],
        ['version', versionText(version)],
      ]);
    const local = entries
      .filter(({ kind }) => kind === entryKind.FLUSH)
      .flatMap(({ row, stamp }) => Array.from(bytesOf(row), (database) => flush(database, null, { stamp, actor: 0 })));
    const ofSlots = Array.from(
      groupByRow(entries.filter(({ kind }) => kind === entryKind.MARKERS)),
      async ([row, group]) =>
        (await reads.flushMarkers(row))
          .filter(({ mark }) => group.some(({ stamp }) => mark.stamp > stamp))
          .map(({ database, mark }) => flush(database, slotOfRow(row), mark)),
    );
    return [...local, ...(await Promise.all(ofSlots)).flat()];
  }

  private async readKeys(
    all: readonly KeyTask[],
    request: PageRequest,
    reads: ChosenReads,
  ): Promise<{ changes: Reply[]; left: KeyTask[] }> {
    const { config, env } = this.deps.server;
    // The tasks of a cursor come from the client, so they are checked like new ones.
    const tasks = all.filter(
      ({ database, key }) => database < config.get('databases') && request.mayRead(bytesOf(key)),
    );
    const changes: Reply[] = [];
    const left: KeyTask[] = [];
    let at = 0;
    while (at < tasks.length && reads.bytes < PAGE_BYTES) {
      if (at > 0) await tickEnd(env.timers);
      // The first keys show how large the values are.
      const atOnce =
        at === 0 ? READS_AT_ONCE / 8 : Math.min(READS_AT_ONCE, Math.ceil((at * PAGE_BYTES) / reads.bytes / 4));
      const read = tasks.slice(at, at + atOnce).map(async (task) => ({
        task,
        state: await reads.key(task.database, task.key, request.withValues ? task.wanted : WITHOUT_VALUE),
      }));
      at += read.length;
      for (const { task, state } of await Promise.all(read)) {
        const change = changeOf(task, state);
        if (change === undefined) continue;
        changes.push(change);
        for (const wanted of state.value.rest) left.push({ ...task, wanted });
      }
    }
    pushAll(left, tasks.slice(at));
    return { changes, left };
  }
}
