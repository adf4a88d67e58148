/**
 * Sends the keyspace events of a batch to the coordinators of their keys, which also publish the events of commands that
 * run alone. So all events of a key come from one node, in order.
 *
 * ```
 * BATCH_EVENTS   u32 events, each: u8 class letter | u8 length, name | u16 database | u32 length, key
 * ```
 */

import { busMethod } from '../../cluster/bus-method.ts';
import { type ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { slotOf } from '../../schema/slot.ts';
import type { EventLetter } from '../../commands/events.ts';
import type { BatchProposer } from '../../repl/batch/batch-proposer.ts';
import { copyOf } from '../../util/bytes.ts';
import { eventClass, type KeyNote, type Note } from '../../dispatch/pubsub/notify-events.ts';
import type { RunDeps } from '../client-command.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

/** Whether the note reports a change of a key. A miss is published at the client's node. */
export function isChangeEvent(note: Note): note is KeyNote {
  return 'event' in note && note.letter !== 'm';
}

/** Calls `done` when all coordinators have published their events, or have failed to answer. */
export function publishEvents(deps: RunDeps, proposer: BatchProposer, notes: readonly Note[], done: () => void): void {
  const own: Note[] = [];
  const others = new Map<MemberId, KeyNote[]>();
  for (const note of notes) {
    const to = isChangeEvent(note) ? deps.forwarder.coordinatorOf(slotOf(note.key, 0, note.key.length)) : deps.self;
    if (to === deps.self || !isChangeEvent(note)) own.push(note);
    else if (others.get(to)?.push(note) === undefined) others.set(to, [note]);
  }
  deps.handler.publish(own);
  let left = others.size;
  if (left === 0) done();
  for (const [to, events] of others) {
    proposer.askUnlessLate(to, busMethod.BATCH_EVENTS, writeEvents(new ByteWriter(), events).written(), () => {
      if (--left === 0) done();
    });
  }
}

export function writeEvents(out: ByteWriter, events: readonly KeyNote[]): ByteWriter {
  out.u32(events.length);
  for (const { letter, event, database, key } of events)
    out.u8(letter.charCodeAt(0)).text(event).u16(database).block(key);
  return out;
}

/** Throws `DamagedError`. */
export function readEvents(from: ByteReader): KeyNote[] {
  const events: KeyNote[] = [];
  for (let left = from.u32(); left > 0; left--) {
    const letter = String.fromCharCode(from.u8());
    if (!(letter in eventClass)) throw new DamagedError('keyspace event has an unknown class');
    events.push({ letter: letter as EventLetter, event: from.text(), database: from.u16(), key: copyOf(from.block()) });
  }
  return events;
}

export const BATCH_EVENTS = method({
  name: 'BATCH_EVENTS',
  number: busMethod.BATCH_EVENTS,
  since: '53a3ffc2',
  needs: 'claims',
  route: "client's node → coordinator",
  purpose: 'publish the keyspace events of a batch',
  request: wire.field(writeEvents, readEvents),
  answer: wire.nothing,
});
