/** Spreads a loop over very many items, such as the keys of one DEL, over several ticks. */

/** A slice of this many lookups in a large map takes one or two milliseconds. */
export const SLICE_ITEMS = 4_096;

/** The first slice runs during the call, and `rest` is awaited before each further one. */
export async function forEachInSlices<T>(
  items: Iterable<T>,
  rest: () => Promise<void>,
  each: (item: T) => void,
): Promise<void> {
  let count = 0;
  for (const item of items) {
    if (count > 0 && count % SLICE_ITEMS === 0) await rest();
    count++;
    each(item);
  }
}
