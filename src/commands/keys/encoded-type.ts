/** Makes a data type from one function that writes its RDB encoding and one that reads it. */

import { DamagedError } from '../../util/byte-cursor.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import type { Features } from '../../keyspace/rows/features.ts';
import { keyOfHead } from '../../keyspace/rows/row-key.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import { RdbReader } from '../../rdb/reader.ts';
import type { EncodedValue } from '../../rdb/value.ts';
import { RdbWriter } from '../../rdb/writer.ts';
import { readAtOnce, readSnapshot } from '../collections/collection-snapshot.ts';
import type { DataType } from '../family.ts';
import { typeName } from '../key-row.ts';
import { inOneGo, type Sliced } from '../sliced.ts';
import type { SlicedPayload } from './rdb-payload.ts';

/** An empty collection. It may keep the bytes that it is given until the tick ends. */
export interface RestoreTarget {
  meta: Uint8Array;
  add(tag: number, key: Uint8Array, value: Uint8Array): void;
}

/** `restIfDue` may replace `out`. */
export type DumpTarget = Pick<SlicedPayload, 'out' | 'restIfDue'>;

export interface Encoding extends Pick<DataType, 'type' | 'feature' | 'contentOf'> {
  /** Whether `restore` reads a value with this first byte and these further bytes. */
  readonly accepts: (form: number, body: Uint8Array) => boolean;
  /** Writes the whole value, with its first byte. It must yield instead of throwing `Miss`. */
  readonly dump: (elements: Elements, target: DumpTarget, key: Uint8Array) => Sliced<void>;
  /** Reads the whole value after its first byte. Throws `DamagedError`. */
  readonly restore: (from: RdbReader, target: RestoreTarget, features: Features) => Sliced<void>;
}

export function encodedType({ accepts, dump, restore, ...declared }: Encoding): DataType {
  function* encode(elements: Elements, key: Uint8Array): Sliced<EncodedValue> {
    const out = new RdbWriter();
    yield* dump(elements, { out, restIfDue: rest }, key);
    const bytes = out.bytes(0);
    const what = `a value of the type ${typeName(declared.type)}`;
    return { kind: 'encoded', what, form: bytes[0] as number, body: bytes.subarray(1) };
  }
  return {
    ...declared,
    sampledTags: [ELEMENT],
    isPayload: (payload) => accepts(payload[0] as number, payload.subarray(1)),
    isValue: (value) => value.kind === 'encoded' && accepts(value.form, value.body),
    read: (view, row) => readAtOnce(view, row, (elements) => encode(elements, keyOf(row))),
    dumpSliced: (view, row, payload) => readSnapshot(view, row, (elements) => dump(elements, payload, keyOf(row))),
    fill(elements, { body }: EncodedValue, features) {
      const from = new RdbReader(body);
      try {
        inOneGo(restore(from, elements, features));
      } catch (error) {
        if (error instanceof DamagedError) return false;
        throw error;
      }
      return from.isAtEnd;
    },
    *restoreSliced(from, cells, features) {
      yield* restore(from, cells, features);
      return true;
    },
  };
}

function keyOf({ head, headLength }: Row): Uint8Array {
  return keyOfHead(head.slice(0, headLength));
}

function* rest(): Sliced<void> {
  yield undefined;
}
