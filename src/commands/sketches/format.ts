/** What the layers below the commands know of filters and sketches. */

import type { FamilyFormat } from '../../schema/family-format.ts';

export const sketchFormat = {
  types: {
    BLOOM: { number: 10, name: 'MBbloom--', mayBeEmpty: true },
    CUCKOO: { number: 11, name: 'MBbloomCF', mayBeEmpty: true },
    COUNT_MIN: { number: 12, name: 'CMSk-TYPE', mayBeEmpty: true },
    TOP_K: { number: 13, name: 'TopK-TYPE', mayBeEmpty: true },
    T_DIGEST: { number: 14, name: 'TDIS-TYPE', mayBeEmpty: true },
  },
  features: {
    sketches: '53a3ffc2',
  },
} as const satisfies FamilyFormat;
