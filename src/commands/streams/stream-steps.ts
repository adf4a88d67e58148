/** For commands that change many entries of a stream or a consumer group in steps (keyspace/cells/draft.ts). */

import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Steps } from '../collections/in-steps.ts';
import type { Stream } from './stream-row.ts';

/** A pending entry has two cells, and delivering it also reads the entry and makes its reply. */
const PENDING_CELLS = 3;

/** Returns how many pending entries a command may change in one tick. */
export function mostPending(view: View, stream: Stream): number {
  return view.mostInPlace(stream.length, PENDING_CELLS);
}

export function ofIds(reply: Steps['reply'], items: NonNullable<Steps['items']>): Steps {
  return { type: rowType.STREAM, reply, items };
}
