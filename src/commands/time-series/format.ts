/** What the layers below the commands know of time series. */

import type { FamilyFormat } from '../../schema/family-format.ts';

export const seriesFormat = {
  types: {
    TIME_SERIES: { number: 15, name: 'TSDB-TYPE', isIndexable: true, mayBeEmpty: true, isLog: true },
  },
  features: {
    'time-series': '53a3ffc2',
    /** Times from 2^53 on: stored-time.ts. */
    'wide-timestamps': 'c29f7863',
  },
} as const satisfies FamilyFormat;
