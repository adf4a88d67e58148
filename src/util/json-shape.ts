/** Checks stored JSON against an example, so that damage is reported where it is read and not where it is used. */

/**
 * Returns undefined unless the text is JSON with all fields of the example, and with their types. The first element of an
 * array in the example stands for all.
 */
export function parseShaped(json: string, example: object): unknown {
  try {
    const value: unknown = JSON.parse(json);
    return isLike(value, example) ? value : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

function isLike(value: unknown, example: unknown): boolean {
  if (Array.isArray(example)) return Array.isArray(value) && value.every((each) => isLike(each, example[0]));
  if (typeof example !== 'object' || example === null) return typeof value === typeof example;
  if (typeof value !== 'object' || value === null) return false;
  return Object.entries(example).every(([name, each]) => isLike(Reflect.get(value, name), each));
}
