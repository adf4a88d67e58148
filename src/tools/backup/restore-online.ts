/**
 * `kvorum restore --server`: loads a backup into a running, empty cluster of any size. Each node gets only the rows of its
 * own slots, and all nodes store theirs at the same time. features/restore/node-restore.ts says why that is safe.
 *
 * ```
 * BEGIN, SETUP ─▶ for each range of slots: merge the copies, LOAD at the replicas, LOADED at all nodes ─▶ FINISH
 * ```
 *
 * The tool keeps no state. It asks the nodes what they have loaded, so it can be repeated after any interruption, and
 * several processes can share the work. The one that loads the last range finishes the restore.
 */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { messageOf, monotonicMs, sleep } from '../../env/env.ts';
import { maxVersion } from '../../keyspace/versions/version.ts';
import { type SlotRange, slotCount, slotRanges } from '../../repl/replica/slot-list.ts';
import { CATALOG_ROW, DEFINITION_ROWS, Restamping } from '../../migration/stored-definitions.ts';
import { bytesText } from '../../util/bytes.ts';
import { counted, printable } from '../tool.ts';
import { type BackupList, bytesOfList, policiesOf, refuseMissingTables } from './backup-list.ts';
import { BackupRows } from './backup-rows.ts';
import type { BackupPlace } from './place.ts';
import { ReplicaFeeds } from './replica-feeds.ts';
import type { RestoreParts } from './restore-parts.ts';
import { isLoading, type NodeStatus, type RestoreTarget } from './restore-target.ts';
import { slotsText } from './slot-cover.ts';
import { systemValues } from './system-values.ts';
import { refuseClusterWithKeys } from './target-readiness.ts';

/** About this much of the backup is loaded between two fsyncs at the nodes, and is loaded again after an interruption. */
const RANGE_BYTES = 256 << 20;
const MAX_RANGE_SLOTS = 1_024;

const BEGIN_POLL_MS = 250;

/** Without a terminal, the progress is printed this often. */
const LINE_INTERVAL_MS = 10_000;

/** The share of the slots that one process loads. `number` counts from 1. */
export interface RestorePart {
  readonly number: number;
  readonly count: number;
}

export interface OnlineRestoreOptions {
  readonly parts: RestoreParts & { readonly isTerminal: boolean };
  readonly place: BackupPlace;
  readonly name: string;
  readonly list: BackupList;
  readonly target: RestoreTarget;
  readonly part: RestorePart;
  /** Removes the policies, users, functions and indexes that the backup does not have. */
  readonly isExact: boolean;
  /** A directory for temporary files, which is created and removed. */
  readonly directory: string;
}

export class OnlineRestore {
  private readonly options: OnlineRestoreOptions;

  constructor(options: OnlineRestoreOptions) {
    this.options = options;
  }

  /** Rejects with an error for the operator. */
  async run(): Promise<void> {
    const { parts, target, place, name, list, directory, isExact } = this.options;
    await refuseMissingTables(place, name, list);
    if (isExact) await this.refuseOlderNodes();
    const nodes = await this.begin();
    try {
      if (nodes.some(({ loaded }) => loaded.includes(0))) {
        await target.setUp(
          nodes.map(({ connection }) => connection),
          name,
          list,
          isExact,
        );
        const rows = new BackupRows(parts, place, list, directory);
        await this.load(nodes, rows).finally(() => rows.close());
      }
      await this.finish();
    } catch (error) {
      const advice = 'the cluster refuses clients until you repeat this command, or give up with --cancel';
      throw new Error(`${messageOf(error)}\n${advice}`, { cause: error });
    }
  }

  private async refuseOlderNodes(): Promise<void> {
    const older = (await this.options.target.statuses()).find(({ policies }) => policies === undefined);
    if (older !== undefined) throw new Error(`${older.connection.address} runs a release without --exact: upgrade it`);
  }

  /** Begins the restore, or finds it in progress. Returns the nodes that are loading. */
  private async begin(): Promise<NodeStatus[]> {
    const { parts, target, name, list, part } = this.options;
    for (let isWaiting = false; ;) {
      const nodes = await target.statuses();
      const loading = nodes.filter(isLoading);
      const other = loading.find(({ backup }) => backup !== name);
      if (other !== undefined) {
        // A moment of an archive is named by its time, a slash, and the nodes that the archive had for it.
        const [moment, digest] = other.backup.split('/');
        const advice = name.startsWith(`${moment}/`)
          ? 'the archive has gained a node for that moment since, so give up with --cancel, and begin again'
          : `continue with ${digest === undefined ? '--backup' : '--at'} ${moment}, or give up with --cancel`;
        throw new Error(`the restore of backup ${other.backup} is unfinished: ${advice}`);
      }
      // A node that has joined since the restore began has no slots, and gets its keys by ordinary moves afterwards.
      const absent = nodes.filter((node) => !isLoading(node) && node.slots.includes(1));
      const isFinishing =
        loading.every(({ loaded }) => !loaded.includes(0)) && absent.every(({ backup }) => backup === name);
      if (loading.length > 0 && (absent.length === 0 || isFinishing)) return loading;
      // Only one process begins, because it cancels the restore everywhere if a node refuses.
      if (part.number > 1) {
        if (loading.length === 0) refuseClusterWithKeys(nodes, name);
        if (!isWaiting) parts.print(`waiting for part 1/${part.count} to begin the restore`);
        isWaiting = true;
        await sleep(parts.env.timers, BEGIN_POLL_MS);
      } else if (loading.length > 0)
        await Promise.all(absent.map(({ connection }) => target.beginAt(connection, name, list)));
      else await target.begin(name, list);
    }
  }

  private async load(nodes: readonly NodeStatus[], rows: BackupRows): Promise<void> {
    const { parts, name, list, isExact } = this.options;
    const { clock } = parts.env;
    const ranges = this.rangesToLoad(nodes);
    const total = slotCount(ranges);
    const slotBytes = bytesOfList(list) / SLOT_COUNT;
    const wanted = isExact ? DEFINITION_ROWS : [CATALOG_ROW];
    const definitions = await systemValues(rows, wanted);
    const { stamp, actor } = nodes.map(({ ballot }) => ballot).reduce(maxVersion);
    const feeds = new ReplicaFeeds({
      backup: name,
      stamps: new Restamping(stamp, definitions.get(CATALOG_ROW)),
      actor,
      replicas: nodes,
      databases: () => rows.databases,
    });
    parts.print(`loading ${counted(total, 'slot')} into ${counted(nodes.length, 'node')}`);
    const startMs = monotonicMs(clock);
    let [done, printedMs] = [0, startMs];
    parts.progress.begin('restoring', total * slotBytes);
    try {
      if (isExact) for (const row of wanted) if (!definitions.has(row)) await feeds.remove(row);
      for (const range of ranges) {
        let at = range.from;
        const reached = (slot: number): void => {
          parts.progress.advance((slot - at) * slotBytes);
          at = slot;
        };
        await rows.read(range, feeds, reached);
        await feeds.endRange(range);
        reached(range.end);
        done += range.end - range.from;
        if (parts.isTerminal || monotonicMs(clock) - printedMs < LINE_INTERVAL_MS) continue;
        printedMs = monotonicMs(clock);
        parts.print(`${done} of ${total} slots, ${counted(feeds.keys, 'key')}, ${bytesText(feeds.bytes)}`);
      }
      await feeds.drain();
    } finally {
      parts.progress.end();
    }
    const seconds = (monotonicMs(clock) - startMs) / 1000;
    parts.print(`loaded ${counted(feeds.keys, 'key')}, ${bytesText(feeds.bytes)}, in ${seconds.toFixed(1)} s`);
  }

  /** Returns the slots of this process's part that some node has not loaded. */
  private rangesToLoad(nodes: readonly NodeStatus[]): SlotRange[] {
    const { list, part } = this.options;
    const boundOf = (number: number): number => Math.floor((number * SLOT_COUNT) / part.count);
    const left = slotsLeft(nodes).filter((slot) => boundOf(part.number - 1) <= slot && slot < boundOf(part.number));
    const size = Math.min(MAX_RANGE_SLOTS, Math.ceil((RANGE_BYTES * SLOT_COUNT) / bytesOfList(list)));
    return slotRanges(left).flatMap(({ from, end }) =>
      Array.from({ length: Math.ceil((end - from) / size) }, (_, i) => ({
        from: from + i * size,
        end: Math.min(end, from + (i + 1) * size),
      })),
    );
  }

  private async finish(): Promise<void> {
    const { parts, target, name, list } = this.options;
    const nodes = (await target.statuses()).filter(({ backup }) => backup === name);
    if (nodes.length === 0) throw new Error('the restore has been cancelled');
    const left = slotsLeft(nodes);
    if (left.length > 0) {
      parts.print(
        `this part is done; the cluster refuses clients until other parts have loaded slots ${slotsText(left)}`,
      );
      return;
    }
    await target.finish(
      nodes.map(({ connection }) => connection),
      name,
    );
    for (const prefix of nodes[0]?.policies ?? []) {
      if (policiesOf(list).some((policy) => policy.prefix === prefix)) continue;
      parts.print(
        `the policy of ${printable(Buffer.from(prefix, 'latin1'))} is not in the backup, and stays in force: see --exact`,
      );
    }
    parts.print(`backup ${name} is restored, and the cluster serves clients`);
  }
}

function slotsLeft(nodes: readonly NodeStatus[]): number[] {
  return Array.from({ length: SLOT_COUNT }, (_, slot) => slot).filter((slot) =>
    nodes.some(({ loaded }) => loaded[slot] === 0),
  );
}
