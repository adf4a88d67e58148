/**
 * The order in which Redis shows a small set of integers. It follows from Redis's encoding and is not promised, but
 * programs rely on it.
 */

import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { parseInt64 } from '../number.ts';
import { memberCopy } from './member-key.ts';

/** The default of `set-max-intset-entries`. */
const MAX_INTEGERS = 512;

/** Returns a few integers in ascending order, and any other members as they are. */
export function inSetOrder(members: Uint8Array[]): Uint8Array[] {
  if (members.length > MAX_INTEGERS) return members;
  const integers: { member: Uint8Array; value: number | bigint }[] = [];
  for (const member of members) {
    const value = parseInt64(member, 0, member.length);
    if (value === undefined) return members;
    integers.push({ member, value });
  }
  return integers.sort((a, b) => (a.value < b.value ? -1 : 1)).map(({ member }) => member);
}

/** Returns the members in ascending order, or undefined unless they are a few integers. Throws `Miss`. */
export function smallIntegersOf(set: Elements): Uint8Array[] | undefined {
  if (set.count > MAX_INTEGERS) return undefined;
  const members: Uint8Array[] = [];
  set.each(ELEMENT, {}, (key) => {
    const member = memberCopy(key);
    if (parseInt64(member, 0, member.length) === undefined) return false;
    members.push(member);
    return true;
  });
  return members.length === set.count ? inSetOrder(members) : undefined;
}
