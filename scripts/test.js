/**
 * Runs every compiled test: dist/test and dist/redis-compat-tests. Names after `npm test --` choose files whose path
 * contains one of them.
 *
 * Tests with real clocks run two files at a time, so that a machine with two cores is not overrun. They often wait. The
 * simulations, which have no real deadlines, use that time at the lowest priority, and their report is printed last.
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { dirname, join, relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');
const source = { 'dist/test': 'test', 'dist/redis-compat-tests': 'redis-compat-tests' };

/** Compiled tests whose source is still there: a test that was removed must not run on. */
function testsUnder(folder) {
  const absolute = join(root, folder);
  if (!existsSync(absolute)) return [];
  return readdirSync(absolute, { recursive: true })
    .map(String)
    .filter((name) => name.endsWith('.test.js'))
    .filter((name) => existsSync(join(root, source[folder], name.replace(/\.js$/, '.ts'))))
    .map((name) => join(absolute, name))
    .sort();
}

const chosen = process.argv.slice(2);
const files = Object.keys(source)
  .flatMap(testsUnder)
  .filter((file) => chosen.length === 0 || chosen.some((part) => relative(root, file).includes(part)));
if (files.length === 0) {
  console.error(chosen.length === 0 ? 'no tests: run npm run build first' : `no test matches ${chosen.join(' ')}`);
  process.exit(1);
}

const { describeMissing, PROGRAMS_ARE_REQUIRED } = await import('../dist/test/support/programs.js');
const missing = describeMissing();
if (missing !== undefined && PROGRAMS_ARE_REQUIRED) {
  console.error(`No test may be skipped, but these programs are missing: ${missing}`);
  process.exit(1);
}
const notice = missing && `Tests that need these missing programs are skipped: ${missing}`;

/**
 * Runs test files with these extra flags for Node.js, and resolves to whether all passed. Their report starts once
 * `ahead`, an earlier run, has ended.
 */
async function run(paths, extra, ahead) {
  if (paths.length === 0) return true;
  const flags = ['--test', '--test-concurrency=2', '--test-reporter=spec', ...extra];
  const stdio = ['inherit', ahead === undefined ? 'inherit' : 'pipe', 'inherit'];
  const child = spawn(process.execPath, [...flags, ...paths], { cwd: root, stdio });
  const closed = once(child, 'close');
  if (ahead !== undefined) {
    setPriority(child.pid, constants.priority.PRIORITY_LOW);
    const held = [];
    let print = (chunk) => held.push(chunk);
    child.stdout.on('data', (chunk) => print(chunk));
    await ahead;
    print = (chunk) => process.stdout.write(chunk);
    print(Buffer.concat(held));
  }
  const [status] = await closed;
  return status === 0;
}

const simulations = files.filter((file) => file.startsWith(join(root, 'dist/test/sim') + sep));
const others = files.filter((file) => !simulations.includes(file));

if (notice) console.log(notice);
const first = others.length === 0 ? undefined : run(others, []);
const fewerSlots = ['--import', './dist/test/sim/node/scenario-slots.js'];
const passed = await Promise.all([first, run(simulations, fewerSlots, first)]);
if (notice) console.log(notice);
process.exitCode = passed.includes(false) ? 1 : 0;
