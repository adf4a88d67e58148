/** Declares the commands and the data type of vector sets. */

import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { isVectorSetPayload, type VectorSetValue } from './rdb-form.ts';
import type { Family } from '../family.ts';
import { inOneGo } from '../sliced.ts';
import { ENTRY, NAME } from './layout.ts';
import { dumpVectorSet, valueOfVectorSet } from './vector-dump.ts';
import { buildVectorSet, restoreVectorSet } from './vector-restore.ts';
import { vectorSetCommands } from './vector-set.ts';

export const vectorSets: Family = {
  noun: 'vector sets',
  module: { name: 'vectorset', version: 1, commandPrefixes: ['v'] },
  commands: vectorSetCommands,
  consoleCommands: 'vcard vrange vadd vrem',
  types: [
    {
      type: rowType.VECTOR_SET,
      feature: 'vector-sets',
      sampledTags: [ELEMENT, NAME, ENTRY],
      isPayload: isVectorSetPayload,
      isValue: ({ kind }) => kind === 'vector-set',
      read: valueOfVectorSet,
      fill: (target, { header, elements }: VectorSetValue) => inOneGo(buildVectorSet(header, elements, target)),
      dumpSliced: dumpVectorSet,
      restoreSliced: restoreVectorSet,
    },
  ],
};
