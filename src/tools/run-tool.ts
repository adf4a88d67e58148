/** The command lines of the tools: `kvorum check DIR`, `kvorum dump DIR [--records]`, `kvorum repair DIR`. */

import { messageOf } from '../env/env.ts';
import { unreachable } from '../util/assert.ts';
import { check } from './check.ts';
import { dump } from './dump.ts';
import { repair } from './repair.ts';
import { isToolName, type ToolName } from './tool-names.ts';
import { type ToolParts } from './tool.ts';

const toolsHelp = `kvorum check DIR             verifies a data directory and reports what is wrong
kvorum dump DIR [--records]  prints its contents
kvorum repair DIR            repairs it so that a server can start; damaged files are moved to DIR/lost

The server must not be running on DIR.
Exit codes: 0 all is in order, 1 problems were found, 2 wrong command line.`;

/** Exit codes: everything is fine, problems were found, the command line is invalid. */
export const exitCode = { FINE: 0, PROBLEMS: 1, MISTAKE: 2 } as const;

/** Runs `kvorum <argv>` and returns the exit code. `nowMs` is the wall clock. */
export async function runTool(argv: readonly string[], parts: ToolParts, nowMs: number): Promise<number> {
  const [name, ...rest] = argv;
  const flags = rest.filter((word) => word.startsWith('--'));
  const [directory, ...more] = rest.filter((word) => !word.startsWith('--'));
  const known = flags.every((flag) => name === 'dump' && flag === '--records');
  if (!isToolName(name) || directory === undefined || more.length > 0 || !known) {
    parts.print(toolsHelp);
    return flags.includes('--help') ? exitCode.FINE : exitCode.MISTAKE;
  }
  try {
    const problems = await run(name, directory, parts, { records: flags.includes('--records'), nowMs });
    return problems === 0 ? exitCode.FINE : exitCode.PROBLEMS;
  } catch (error) {
    parts.print(`kvorum ${name}: ${messageOf(error)}`);
    return exitCode.PROBLEMS;
  }
}

function run(
  name: ToolName,
  directory: string,
  parts: ToolParts,
  options: { records: boolean; nowMs: number },
): Promise<number> {
  switch (name) {
    case 'check':
      return check(parts, directory);
    case 'dump':
      return dump(parts, directory, options);
    case 'repair':
      return repair(parts, directory, options);
    default:
      return unreachable(name);
  }
}
