/** Entry point of the engine's threads. It runs flushes and compactions with the filter of row-filter.ts. */

import { engineThread } from '../../engine/engine-thread.ts';
import { createFilter, type RowFilterState } from './row-filter.ts';
import { headerBytes } from './row-header.ts';

export default engineThread({
  headerBytes,
  createFilter(state) {
    const filter = createFilter(state as RowFilterState);
    return (key, keyStart, keyEnd, value, valueStart, valueEnd, bottommost) =>
      filter(key.subarray(keyStart, keyEnd), value.subarray(valueStart, valueEnd), bottommost);
  },
});
