/** Judges the replies that the clients of a model have got. */

/** An operation with the value that it has returned, or null if it may take effect at any time or never. */
interface Answered {
  readonly key: number;
  readonly writes?: string;
  readonly result: string | null;
}

/** Whether the lines can be merged into one sequence in which each operation returns the latest value. */
export function hasOrder(lines: readonly (readonly Answered[])[], values: readonly string[]): boolean {
  if (lines.every(({ length }) => length === 0)) return true;
  return lines.some(([next, ...rest], i) => {
    if (next === undefined || (next.result !== null && next.result !== values[next.key])) return false;
    return hasOrder(lines.with(i, rest), values.with(next.key, next.writes ?? (values[next.key] as string)));
  });
}
