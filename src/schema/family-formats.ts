/** Gathers the formats of the families of data types. */

import { arrayFormat } from '../commands/arrays/format.ts';
import { sketchFormat } from '../commands/sketches/format.ts';
import { seriesFormat } from '../commands/time-series/format.ts';
import { vectorSetFormat } from '../commands/vector-sets/format.ts';

export const FAMILY_TYPES = {
  ...seriesFormat.types,
  ...arrayFormat.types,
  ...vectorSetFormat.types,
  ...sketchFormat.types,
};

export const FAMILY_FEATURES = {
  ...seriesFormat.features,
  ...arrayFormat.features,
  ...vectorSetFormat.features,
  ...sketchFormat.features,
};

export const FAMILY_TYPE_NUMBERS = Object.fromEntries(
  Object.entries(FAMILY_TYPES).map(([name, { number }]) => [name, number]),
) as { readonly [Name in keyof typeof FAMILY_TYPES]: (typeof FAMILY_TYPES)[Name]['number'] };
