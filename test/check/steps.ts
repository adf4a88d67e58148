/** A step is one command of a check: a test file, or a run of a simulation or of real servers. */

import { existsSync, readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { Program } from '../support/programs.ts';

export const ROOT = fileURLToPath(new URL('../../../', import.meta.url));

/**
 * How a step shares the machine. `alone` runs beside no other step with a real clock, and `real` beside one other.
 * `simulated` has no real deadlines, so it uses the remaining time at the lowest priority.
 * `idle` measures waits, so it runs last, with nothing beside it.
 */
export type Lane = 'alone' | 'real' | 'simulated' | 'idle';

export interface Step {
  /** Unique. It names the step in the report, its log, and the record from which a run resumes. */
  readonly name: string;
  readonly lane: Lane;
  readonly command: readonly [string, ...string[]];
  readonly env?: Readonly<Record<string, string>>;
  /** The step is skipped if one of these is missing. */
  readonly needs?: readonly Program[];
  /** Whether the step fails if it does not run, for lack of time or of a program, or because all its tests are skipped. */
  readonly isRequired?: boolean;
}

/** Simulations make much short-lived garbage, and threads that collect it in parallel only take the other steps' time. */
export const SIMULATION_FLAGS = ['--max-semi-space-size=64', '--single-threaded-gc'];

/** A seed gives the same run under every version of Node.js, so simulations may use a faster one. */
const SIMULATION_NODE = process.env['KVORUM_SIMULATION_NODE'] ?? process.execPath;

const TEST_FOLDERS = ['test', 'redis-compat-tests'];

/** The paths of all test files, without their extension. They come from the sources, as the compiler leaves old output. */
export function testFiles(): string[] {
  const sourcesIn = (folder: string): string[] =>
    readdirSync(ROOT + folder, { withFileTypes: true }).flatMap((entry) => {
      const path = `${folder}/${entry.name}`;
      if (entry.isDirectory()) return entry.name === 'node_modules' ? [] : sourcesIn(path);
      return path.endsWith('.test.ts') ? [path.slice(0, -'.ts'.length)] : [];
    });
  return TEST_FOLDERS.flatMap(sourcesIn).toSorted();
}

export function testStep(file: string, env: Readonly<Record<string, string>> = {}): Step {
  if (!existsSync(`${ROOT}dist/${file}.js`)) throw new Error(`${file}.ts is not compiled: run npm run build`);
  const isSimulated = /^test\/(?:sim|model)\//.test(file);
  const flags = isSimulated ? [...SIMULATION_FLAGS, '--import', './dist/test/sim/node/scenario-slots.js'] : [];
  return {
    name: file,
    lane: isSimulated ? 'simulated' : 'real',
    command: [isSimulated ? SIMULATION_NODE : process.execPath, '--test-reporter=spec', ...flags, `dist/${file}.js`],
    env,
  };
}

/** `line` is a compiled program's path without its extension, and its arguments. */
export function programStep(lane: Lane, line: string, ...needs: readonly Program[]): Step {
  const [path, ...words] = line.split(' ');
  const [node, flags] = lane === 'simulated' ? [SIMULATION_NODE, SIMULATION_FLAGS] : [process.execPath, []];
  return {
    name: line,
    lane,
    command: [node, '--test-reporter=spec', ...flags, `dist/${path}.js`, ...words],
    needs,
  };
}
