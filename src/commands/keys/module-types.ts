/** The collections that Redis stores as values of a module, with what the commands on any key, imports and exports need of each. */

import type { Feature } from '../../cluster/capabilities.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { type RowType, rowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { RdbReader } from '../../rdb/reader.ts';
import type { RdbValue } from '../../rdb/value.ts';
import { isVectorSetPayload, type VectorSetValue } from '../../rdb/vector-set.ts';
import { inOneGo, type Sliced } from '../sliced.ts';
import { ENTRY, NAME } from '../vector-sets/layout.ts';
import { dumpVectorSet, valueOfVectorSet } from '../vector-sets/vector-dump.ts';
import { buildVectorSet, restoreVectorSet } from '../vector-sets/vector-restore.ts';
import type { SlicedPayload } from './rdb-payload.ts';

export interface ModuleType {
  readonly type: RowType;
  readonly kind: RdbValue['kind'];
  readonly feature: Feature;
  /** The tags that have one element for each counted one, which MEMORY USAGE samples. */
  readonly sampledTags: readonly number[];
  isPayload(payload: Uint8Array): boolean;
  /** Throws `Miss`. */
  read(view: View, row: Row): RdbValue;
  /** Fills an empty collection with a value of this kind. Returns false if the value is invalid. */
  fill(elements: Elements, value: RdbValue): boolean;
  dumpSliced(view: View, row: Row, payload: SlicedPayload): Sliced<void>;
  /** Like `fill`, for an encoded value after its first byte. Throws `DamagedError`. */
  restoreSliced(from: RdbReader, cells: CellsAhead): Sliced<boolean>;
}

export const MODULE_TYPES: readonly ModuleType[] = [
  {
    type: rowType.VECTOR_SET,
    kind: 'vector-set',
    feature: 'vector-sets',
    sampledTags: [ELEMENT, NAME, ENTRY],
    isPayload: isVectorSetPayload,
    read: valueOfVectorSet,
    fill: (target, { header, elements }: VectorSetValue) => inOneGo(buildVectorSet(header, elements, target)),
    dumpSliced: dumpVectorSet,
    restoreSliced: restoreVectorSet,
  },
];

export function moduleTypeOf(type: RowType): ModuleType | undefined {
  return MODULE_TYPES.find((each) => each.type === type);
}
