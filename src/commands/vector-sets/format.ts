/** What the layers below the commands know of vector sets. */

import type { FamilyFormat } from '../../schema/family-format.ts';

export const vectorSetFormat = {
  types: {
    VECTOR_SET: { number: 9, name: 'vectorset' },
  },
  features: {
    'vector-sets': '53a3ffc2',
  },
} as const satisfies FamilyFormat;
