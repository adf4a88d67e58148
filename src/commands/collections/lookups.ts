/** For reads that look up each of their items in one collection, such as HMGET. Very many items take several ticks. */

import type { Elements } from '../../keyspace/cells/elements.ts';
import type { RowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import type { Command } from '../command.ts';
import { rowAt } from '../key-row.ts';
import { ownBytes, type Reply } from '../reply.ts';
import { ReplyRows } from '../reply-rows.ts';
import { elementsAt, isLarge, SLICED_FROM } from './collection-row.ts';
import { readSnapshot, whenLoaded } from './collection-snapshot.ts';
import { CELLS_PER_SLICE } from '../../keyspace/cells/long-change.ts';

/** Returns the function that answers for the item in argument i. The elements are undefined if the key does not exist. */
type Open = (elements: Elements | undefined, args: Args, view: View) => (i: number) => Reply;

/** Returns the fields of a command's entry in the table. `firstOf` returns the index of the first item. */
export function lookups(
  type: RowType,
  open: Open,
  firstOf: (args: Args) => number = () => 2,
): Required<Pick<Command, 'run' | 'isLong' | 'runSliced'>> {
  return {
    run(view, args) {
      const answer = open(elementsAt(view, args, 1, type), args, view);
      const replies: Reply[] = [];
      for (let i = firstOf(args); i < args.count; i++) replies.push(answer(i));
      return replies;
    },
    isLong: (view, args) => args.count > SLICED_FROM && isLarge(view, args, 1, type),
    runSliced: (view, args, context) =>
      readSnapshot(view, rowAt(view, args, 1), function* (elements) {
        const answer = yield* whenLoaded(() => open(elements, args, view));
        const replies = new ReplyRows(view, context);
        for (let i = firstOf(args); i < args.count; i++) {
          replies.add(yield* whenLoaded(() => ownBytes(answer(i))));
          if (replies.isDue || i % CELLS_PER_SLICE === 0) yield* replies.rest();
        }
        return replies.finish();
      }),
  };
}
