/**
 * Sends the keyspace events of a batch to the coordinators of their keys, which also publish the events of commands that
 * run alone. So all events of a key come from one node, in order.
 *
 * ```
 * BATCH_EVENTS   u32 events, each: u8 class letter | u8 length, name | u16 database | u32 length, key
 *                  if the letter has the bit HAS_FIELDS: u32 fields, each: u32 length, name
 * ```
 */

import { busMethod } from '../../cluster/bus-method.ts';
import { type ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { slotOf } from '../../schema/slot.ts';
import type { EventLetter } from '../../commands/events.ts';
import type { BatchProposer } from '../../repl/batch/batch-proposer.ts';
import { copyOf } from '../../util/bytes.ts';
import { eventClass, isOfChange, type KeyNote, type Note, OVERWRITES } from '../../dispatch/pubsub/notify-events.ts';
import type { RunDeps } from '../client-command.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

const HAS_FIELDS = 0x80;

/** Returns what a node without the capability `field-events` can read of the events. */
export function plainEvents(events: readonly KeyNote[]): readonly KeyNote[] {
  return events
    .filter(({ letter }) => (eventClass[letter] & OVERWRITES) === 0)
    .map(({ letter, event, database, key }) => ({ letter, event, database, key }));
}

/** Calls `done` when all coordinators have published their events, or have failed to answer. */
export function publishEvents(deps: RunDeps, proposer: BatchProposer, notes: readonly Note[], done: () => void): void {
  const own: Note[] = [];
  const others = new Map<MemberId, KeyNote[]>();
  for (const note of notes) {
    const to = isOfChange(note) ? deps.forwarder.coordinatorOf(slotOf(note.key, 0, note.key.length)) : deps.self;
    if (to === deps.self || !isOfChange(note)) own.push(note);
    else if (others.get(to)?.push(note) === undefined) others.set(to, [note]);
  }
  deps.handler.server.notify.publish(own);
  let left = others.size;
  if (left === 0) done();
  for (const [to, events] of others) {
    const request = writeEvents(
      new ByteWriter(),
      deps.view.supports(to, 'field-events') ? events : plainEvents(events),
    );
    proposer.askUnlessLate(to, busMethod.BATCH_EVENTS, request.written(), () => {
      if (--left === 0) done();
    });
  }
}

export function writeEvents(out: ByteWriter, events: readonly KeyNote[]): ByteWriter {
  out.u32(events.length);
  for (const { letter, event, database, key, fields } of events) {
    out.u8(letter.charCodeAt(0) | (fields === undefined ? 0 : HAS_FIELDS));
    out.text(event).u16(database).block(key);
    if (fields === undefined) continue;
    out.u32(fields.length);
    for (const field of fields) out.block(field);
  }
  return out;
}

/** Throws `DamagedError`. */
export function readEvents(from: ByteReader): KeyNote[] {
  const events: KeyNote[] = [];
  for (let left = from.u32(); left > 0; left--) {
    const code = from.u8();
    const letter = String.fromCharCode(code & ~HAS_FIELDS);
    if (!(letter in eventClass)) throw new DamagedError('keyspace event has an unknown class');
    const note = { letter: letter as EventLetter, event: from.text(), database: from.u16(), key: copyOf(from.block()) };
    events.push((code & HAS_FIELDS) === 0 ? note : { ...note, fields: readFields(from) });
  }
  return events;
}

function readFields(from: ByteReader): Uint8Array[] {
  const fields: Uint8Array[] = [];
  for (let left = from.u32(); left > 0; left--) fields.push(copyOf(from.block()));
  return fields;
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
