/** Shortens a Lua program that shows something, for as long as it does. */

/** Most programs that are tried for one that is shortened. */
const MAX_TRIES = 3000;

/** Words; a line of a loop counts as one, so that the loop still ends. */
const TOKEN =
  /^.*\b(?:while|repeat|until|load|for \w+ =).*$|\s+|"(?:[^"\\]|\\[^])*"|'(?:[^'\\]|\\[^])*'|\d[\w.]*|\w+|\.{2,3}|[=~<>]=|[^]/gm;

/** Leaves out ever smaller runs of parts. */
async function without(
  parts: readonly string[],
  joint: string,
  holds: (program: string) => Promise<boolean>,
): Promise<string[]> {
  let left = [...parts];
  for (let size = Math.ceil(left.length / 2); size > 0; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    for (let at = left.length - size; at >= 0; at -= size) {
      const fewer = left.toSpliced(at, size);
      if (await holds(fewer.join(joint))) left = fewer;
    }
  }
  return left;
}

/** Leaves out lines, then words. */
export async function shortened(program: string, shows: (program: string) => Promise<boolean>): Promise<string> {
  let tries = 0;
  const holds = async (shorter: string): Promise<boolean> => ++tries < MAX_TRIES && (await shows(shorter));
  let last = program;
  for (;;) {
    const lines = (await without(last.split('\n'), '\n', holds)).join('\n');
    const shorter = (await without(lines.match(TOKEN) ?? [], '', holds)).join('');
    if (shorter.length === last.length) return shorter;
    last = shorter;
  }
}
