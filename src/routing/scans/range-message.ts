/** The RANGE message, in which a replica lists the first keys of a range within an ordered prefix. */

import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { type KeyPage, MAX_PAGE_KEYS, type OrderedQuery } from '../../keyspace/order/key-range.ts';
import { isRowType, type RowType } from '../../keyspace/rows/head.ts';
import { wireSlots } from '../../repl/replica/slot-list.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { BucketRange } from './bucket-layout.ts';

export interface RangeRequest extends OrderedQuery {
  readonly buckets: readonly BucketRange[];
  /** The physical database. */
  readonly database: number;
  /** Deadlines up to this time have passed. */
  readonly expiryMs: number;
  readonly count: number;
}

/** A replica refuses if it does not serve the buckets in the request's epoch, or is too busy. */
export const rangeOutcome = { LISTED: 0, UNORDERED: 1, REFUSED: 2 } as const;

export interface RangeAnswer extends KeyPage {
  readonly outcome: number;
  /** The replica's topology epoch. */
  readonly epoch: number;
  /** The keys within the page's range, existing or not, that a transaction has locked. */
  readonly locked: readonly ByteText[];
}

const optionalKey = wire.field<ByteText | undefined>(
  (writer, key) => (key === undefined ? writer.u8(0) : writer.u8(1).name(key)),
  (reader) => (reader.u8() === 0 ? undefined : reader.name()),
);

export const RANGE = method<RangeRequest, RangeAnswer>({
  name: 'RANGE',
  number: 192,
  since: '53a3ffc2',
  needs: 'ordered-prefixes',
  route: "client's node → replica",
  purpose: 'list the first keys of a range within an ordered prefix',
  // The replica may have to read from disk.
  timeoutMs: 5_000,
  request: wire.struct({
    buckets: wireSlots,
    database: wire.u8,
    expiryMs: wire.f64,
    count: wire.checked(wire.u16, 'number of keys', (count) => count > 0 && count <= MAX_PAGE_KEYS),
    range: wire.struct({ from: wire.name, to: optionalKey }),
    reverse: wire.flag,
    needsTypes: wire.flag,
  }),
  answer: wire.struct({
    outcome: wire.u8,
    epoch: wire.u64,
    keys: wire.list(wire.struct({ key: wire.name, type: wire.checked<number, RowType>(wire.u8, 'type', isRowType) })),
    last: optionalKey,
    locked: wire.list(wire.name),
  }),
});
