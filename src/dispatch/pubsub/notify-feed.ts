/**
 * Keyspace notifications: the events of a command stay in its run until the changes are committed, and are then
 * published to subscribers of this node.
 *
 * ```
 * __keyspace@0__:key    the name of the event        flag K
 * __keyevent@0__:event  the key                      flag E
 * ```
 *
 * As in Redis Cluster, a node publishes the events of the changes that it coordinates, to its own subscribers: to get
 * all events of a cluster one subscribes at every node. An event is published at most once, and not at all if its
 * node ends between commit and publication.
 *
 * Invariant: while events are disabled or have no subscribers, this costs one check.
 */

import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { databaseOfHead, keyOfHead } from '../../keyspace/rows/row-key.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../../commands/args.ts';
import type { AnyCommand } from '../client.ts';
import { addNotes, CHANNELS, eventClass, eventMask, type KeyNote, type Note } from './notify-events.ts';
import type { TouchedRow } from '../../commands/events.ts';
import type { Run } from '../effects/run.ts';
import type { PubSubFeed } from './pubsub-feed.ts';
import { topicKind } from './pubsub-topics.ts';
import { Emitter } from '../../util/emitter.ts';
import { memberCopy } from '../../commands/collections/member-key.ts';
import type { RowType } from '../../keyspace/rows/head.ts';
import { tellFields } from './notify-fields.ts';

/** A row before a command. */
interface RowBefore {
  /** -1 if the row was unchanged. */
  readonly changes: number;
  readonly isLive: boolean;
  readonly type: RowType;
  readonly expiresAtMs: number;
  /** What was staged in its elements, and how many ranges were deleted. */
  readonly staged: number;
  readonly lastDropped: object | undefined;
}

export type RowsBefore = ReadonlyMap<Row, RowBefore>;

const NONE: readonly never[] = [];

export class NotifyFeed {
  /** Set while a command runs whose events another node will publish. */
  isForOthers = false;
  private mask = 0;
  private readonly pubsub: PubSubFeed;
  private readonly monitors: { send(line: string): void };

  /** Passes each event on to other nodes (wiring/machine-events.ts). */
  readonly relay = new Emitter<[channel: Uint8Array, message: Uint8Array]>();

  constructor(pubsub: PubSubFeed, monitors: NotifyFeed['monitors']) {
    this.pubsub = pubsub;
    this.monitors = monitors;
  }

  /** `letters`: `notify-keyspace-events`. */
  setEvents(letters: string): void {
    this.mask = eventMask(letters);
  }

  /** Whether anybody asks for events. */
  get isOn(): boolean {
    return this.mask !== 0;
  }

  /** Whether anybody asks for other events than those of expired and evicted keys. */
  get isOnForCommands(): boolean {
    return (this.mask & ~(CHANNELS | eventClass.x | eventClass.e)) !== 0;
  }

  /** Whether anybody asks for events and listens. */
  get isActive(): boolean {
    if (this.mask === 0) return false;
    if (this.relay.isHeard || this.isForOthers) return true;
    const { topics } = this.pubsub;
    return topics.count(topicKind.CHANNEL) > 0 || topics.count(topicKind.PATTERN) > 0;
  }

  /** To be called before a command. The result gathers the rows that the command uses. */
  mark(view: View): RowsBefore {
    const before = new Map<Row, RowBefore>();
    view.uses.onRow = (row) => {
      const { staged = NONE, dropped = NONE } = row.elements ?? {};
      before.set(row, {
        changes: row.dirty ? row.changes : -1,
        isLive: row.live,
        type: row.type,
        expiresAtMs: row.expiresAtMs,
        staged: staged.length,
        lastDropped: dropped.at(-1),
      });
    };
    return before;
  }

  /** Adds the events of a command that has run over its view. `before`: the result of `mark`. */
  collect(run: Run, view: View, command: AnyCommand, args: Args, before: RowsBefore): void {
    view.uses.onRow = undefined;
    const touched: TouchedRow[] = [];
    for (const [row, known] of before) {
      const wasLive = known.isLive;
      if (row.dirty && row.changes !== known.changes) {
        const wasExpired = row.counted && isPastBefore(row, view.expiryMs) && !row.isExpiryNoted;
        const { staged = NONE, dropped = NONE } = row.elements ?? {};
        touched.push({
          row,
          database: logicalOf(view, row),
          wasLive,
          hadDeadline: wasLive && known.expiresAtMs !== 0,
          wasExpired,
          typeBefore: known.type,
          lostFields: row.lostFields ?? NONE,
          affectedFields: row.affectedFields ?? NONE,
          changes: row.changesAhead ?? staged.slice(known.staged),
          hasDropped: dropped.length > 0 && dropped.at(-1) !== known.lastDropped,
        });
        row.isExpiryNoted = true;
        row.lostFields = row.affectedFields = row.changesAhead = undefined;
      }
      if (!wasLive) this.collectMiss(run, view, command, row);
    }
    if (touched.length > 0) addNotes(run, command, args, touched, { nowMs: view.expiryMs, mask: this.mask });
  }

  publish(notes: readonly Note[]): void {
    for (const note of notes) {
      if ('channel' in note) this.pubsub.publish(note.kind, note.channel, note.message);
      else if ('line' in note) this.monitors.send(note.line);
      else this.tell(note);
    }
  }

  /** A row was past its deadline and has been deleted. `head`: its physical key. */
  expiredRow(keyspace: Keyspace, head: Uint8Array): void {
    if (!this.isActive) return;
    const database = keyspace.logicalDatabase(databaseOfHead(head));
    this.tell({ letter: 'x', event: 'expired', key: keyOfHead(head), database });
  }

  evictedRow(keyspace: Keyspace, head: Uint8Array): void {
    if (!this.isActive) return;
    const database = keyspace.logicalDatabase(databaseOfHead(head));
    this.tell({ letter: 'e', event: 'evicted', key: keyOfHead(head), database });
  }

  /** The fields with these keys were past their deadline and have been deleted; `isGone`: the hash has none left. */
  expiredFields(keyspace: Keyspace, head: Uint8Array, fields: readonly Uint8Array[], isGone: boolean): void {
    if (!this.isActive) return;
    const about = { key: keyOfHead(head), database: keyspace.logicalDatabase(databaseOfHead(head)) };
    this.tell({ letter: 'h', event: 'hexpired', fields: fields.map(memberCopy), ...about });
    if (isGone) this.tell({ letter: 'g', event: 'del', ...about });
  }

  private collectMiss(run: Run, view: View, command: AnyCommand, row: Row): void {
    if ((this.mask & eventClass.m) === 0 || !(command.tellsMisses ?? command.access === 'read')) return;
    const key = keyOfHead(row.head.subarray(0, row.headLength));
    run.addNote({ letter: 'm', event: 'keymiss', key, database: logicalOf(view, row) });
  }

  private tell(note: KeyNote): void {
    const { letter, event, key, database } = note;
    const { mask } = this;
    if ((mask & eventClass[letter]) === 0) return;
    const name = Buffer.from(event);
    if ((mask & eventClass.K) !== 0) {
      this.deliver(Buffer.concat([Buffer.from(`__keyspace@${database}__:`), key]), name);
    }
    if ((mask & eventClass.E) !== 0) {
      this.deliver(Buffer.from(`__keyevent@${database}__:${event}`), key);
    }
    tellFields(note, mask, (channel, message) => this.deliver(channel, message));
  }

  private deliver(channel: Uint8Array, message: Uint8Array): void {
    this.pubsub.deliver(topicKind.CHANNEL, channel, message);
    this.relay.emit(channel, message);
  }
}

/** The event of a row that a command has found past its deadline, and that is deleted although the command did not change it. */
export function expiredNote(view: View, row: Row): KeyNote {
  const key = keyOfHead(row.head.subarray(0, row.headLength));
  return { letter: 'x', event: 'expired', key, database: logicalOf(view, row) };
}

/** Whether the row was past its deadline before this view. */
function isPastBefore({ before }: Row, nowMs: number): boolean {
  return before.expiresAtMs !== 0 && before.expiresAtMs <= nowMs;
}

/** The logical database of a row. */
function logicalOf(view: View, row: Row): number {
  const physical = databaseOfHead(row.head);
  if (view.physicalDatabase(view.database) === physical) return view.database;
  return view.keyspace.logicalDatabase(physical);
}
