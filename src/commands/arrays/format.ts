/** What the layers below the commands know of arrays. */

import type { FamilyFormat } from '../../schema/family-format.ts';

export const arrayFormat = {
  types: {
    ARRAY: { number: 32, name: 'array' },
  },
  features: {
    arrays: '53a3ffc2',
  },
} as const satisfies FamilyFormat;
