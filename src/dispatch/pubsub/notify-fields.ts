/**
 * The messages that tell which fields of a hash have changed; Redis 8.8 calls them subkey notifications.
 *
 * ```
 * channel                            message             flag
 * __subkeyspace@0__:key              event|fields        S
 * __subkeyevent@0__:event            length:key|fields   T
 * __subkeyspaceitem@0__:key\nfield   event               I
 * __subkeyspaceevent@0__:event|key   fields              V
 * ```
 *
 * `fields` is a list of `length:name`, separated by commas.
 */

import { latin1 } from '../../util/bytes.ts';
import { eventClass, FIELD_CHANNELS, type KeyNote } from './notify-events.ts';

/** Calls `deliver` with each message about the note's fields that `mask` asks for. */
export function tellFields(
  note: KeyNote,
  mask: number,
  deliver: (channel: Uint8Array, message: Uint8Array) => void,
): void {
  const { event, database, fields } = note;
  if (fields === undefined || (mask & FIELD_CHANNELS) === 0) return;
  const send = (kind: string, subject: string, message: string): void =>
    deliver(Buffer.from(`__${kind}@${database}__:${subject}`, 'latin1'), Buffer.from(message, 'latin1'));
  const key = latin1(note.key);
  const names = fields.map((field) => latin1(field));
  const list = names.map(withLength).join(',');
  if ((mask & eventClass.S) !== 0) send('subkeyspace', key, `${event}|${list}`);
  if ((mask & eventClass.T) !== 0) send('subkeyevent', event, `${withLength(key)}|${list}`);
  // A subscriber could not tell where a key with a line feed ends.
  if ((mask & eventClass.I) !== 0 && !key.includes('\n')) {
    for (const name of names) send('subkeyspaceitem', `${key}\n${name}`, event);
  }
  if ((mask & eventClass.V) !== 0) send('subkeyspaceevent', `${event}|${key}`, list);
}

function withLength(text: string): string {
  return `${text.length}:${text}`;
}
