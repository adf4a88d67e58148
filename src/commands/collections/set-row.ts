/** What handlers of sets share. A member is an element with an empty value, under a scattered key (member-key.ts). */

import type { Elements } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { commandsOf, docsOf, elementsAt } from './collection-row.ts';
import { memberKey } from './member-key.ts';

export const setCommand = commandsOf('set');
export const setDoc = docsOf('set');

/** The members of the set in argument i. Returns undefined if the key does not exist. Throws `Miss`, `CommandError`. */
export function membersAt(view: View, args: Args, i = 1): Elements | undefined {
  return elementsAt(view, args, i, rowType.SET);
}

/** The element key of the member in argument i, copied. */
export function memberKeyAt(args: Args, i: number): Uint8Array {
  return memberKey(args.bytes, args.starts[i], args.ends[i]);
}
