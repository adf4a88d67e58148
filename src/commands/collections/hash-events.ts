/** The keyspace events of commands on hashes, which name the fields that have changed. */

import { copyOf } from '../../util/bytes.ts';
import type { Args } from '../args.ts';
import type { EventRule } from '../events.ts';
import type { FieldWords } from './hash-options.ts';
import { memberCopy } from './member-key.ts';

/** Returns copies of the fields in these pairs of arguments. */
export function fieldsOfPairs(args: Args, { first, end }: FieldWords): Uint8Array[] {
  return Array.from({ length: (end - first) / 2 }, (_, i) => copyOf(args.at(first + 2 * i)));
}

/** For a command that writes each field in the pairs after its key. */
export function writesFields(event: string): EventRule {
  return (touched, args, put) => {
    for (const one of touched) put('h', event, one, () => fieldsOfPairs(args, { first: 2, end: args.count }));
  };
}

/** For a command that deletes fields or changes their deadlines, and skips those that it does not apply to. */
export function affectsFields(event: string): EventRule {
  return (touched, _args, put) => {
    for (const one of touched) {
      if (one.affectedFields.length > 0) put('h', event, one, () => one.affectedFields.map(memberCopy));
      if (!one.row.live) put('g', 'del', one);
    }
  };
}
