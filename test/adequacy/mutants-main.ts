/** `npm run suite -- mutants`: breaks the measured code at random places, and runs the test files that reach each one. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { ROOT, testStep } from '../check/steps.ts';
import { Prng } from '../sim/prng.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import { killTree } from '../support/process-tree.ts';
import { scratch } from '../support/scratch.ts';
import { COUNTS, MEASURED } from './measured.ts';
import { mutationsOf } from './mutations.ts';
import { type Reaching, reachOf } from './reach.ts';

const HELP = `npm run suite -- mutants [options]
  --count N    mutants (default 100)
  --seed N     chooses them (default 1)
  --seconds N  a mutant survives if the test files that took this time under coverage pass (default 300)
  --jobs N     mutants at a time (default 2)
  --only LIST  the numbers of the mutants to run
Run the suite coverage first, on the same sources. All its test files must have passed.`;

const { values } = commandLine(
  HELP,
  {
    options: {
      count: { type: 'string', default: '100' },
      seed: { type: 'string', default: '1' },
      seconds: { type: 'string', default: '300' },
      jobs: { type: 'string', default: '2' },
      only: { type: 'string' },
    },
  },
  ['count', 'seed', 'seconds', 'jobs'],
);
if (!existsSync(COUNTS)) refuse('run the suite coverage first');

const sourceOf = (file: string): string => readFileSync(`${ROOT}dist/${file}`, 'utf8');

const all = MEASURED.flatMap((folder) =>
  readdirSync(`${ROOT}src/${folder}`, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.ts'))
    .sort()
    .map((path) => `src/${folder}/${path.replace(/ts$/, 'js')}`)
    .flatMap((file) => mutationsOf(sourceOf(file)).map((mutation) => ({ file, ...mutation }))),
);
const drawn = new Prng(Number(values.seed)).shuffle(all).slice(0, Number(values.count));
const reach = reachOf(drawn);
const waiting = drawn
  .map((mutant, i) => ({ ...mutant, number: i + 1, steps: reach[i] ?? [] }))
  .filter(({ number }) => values.only?.split(',').includes(String(number)) ?? true);
const total = waiting.length;
let caught = 0;

/** Returns a checkout with a build of its own. It has no bundle, which would hide the mutant. */
function newCheckout(): string {
  const root = `${scratch()}/`;
  // A test that is killed leaves its files behind.
  mkdirSync(`${root}tmp`);
  for (const name of readdirSync(ROOT)) if (name !== 'dist') symlinkSync(ROOT + name, root + name);
  cpSync(`${ROOT}dist`, `${root}dist`, {
    recursive: true,
    filter: (path) => !/\/dist\/(?:bundle|released)$|\.map$/.test(path),
  });
  return root;
}

async function outcomeOf({ step, seconds }: Reaching, root: string): Promise<'passes' | 'fails' | 'hangs'> {
  const [program, ...words] = testStep(step).command;
  const child = spawn(program, words, {
    cwd: root,
    stdio: ['ignore', 'pipe', 'ignore'],
    env: { ...process.env, TMPDIR: `${root}tmp` },
  });
  let early: 'fails' | 'hangs' | undefined;
  const stop = (why: typeof early): void => {
    early ??= why;
    killTree(child.pid as number);
  };
  child.stdout.on('data', (chunk: Buffer) => chunk.includes('✖') && stop('fails'));
  const timer = setTimeout(stop, 30_000 + 4_000 * seconds, 'hangs');
  const [code] = (await once(child, 'exit')) as [number | null];
  clearTimeout(timer);
  return early ?? (code === 0 ? 'passes' : 'fails');
}

async function verdictOf(steps: readonly Reaching[], root: string): Promise<string> {
  let leftSeconds = Number(values.seconds);
  let tried = 0;
  for (const each of steps) {
    if (each.seconds > leftSeconds) continue;
    leftSeconds -= each.seconds;
    const outcome = await outcomeOf(each, root);
    tried++;
    if (outcome === 'passes') continue;
    caught++;
    return `caught: ${each.step} ${outcome}`;
  }
  return `SURVIVES ${tried} of the ${steps.length} files that reach it`;
}

async function work(): Promise<void> {
  const root = newCheckout();
  for (let mutant = waiting.shift(); mutant !== undefined; mutant = waiting.shift()) {
    const { file, start, end, replacement, number, steps } = mutant;
    const source = sourceOf(file);
    const [before, after] = [source.slice(0, start), source.slice(end)];
    writeFileSync(`${root}dist/${file}`, before + replacement + after);
    const verdict = await verdictOf(steps, root);
    writeFileSync(`${root}dist/${file}`, source);
    const lines = before.split('\n');
    const change = `${lines.at(-1)}«${source.slice(start, end)} → ${replacement}»${after.split('\n', 1)[0]}`;
    console.log(`${number} dist/${file}:${lines.length} ${verdict}\n    ${change.replaceAll(/\s+/g, ' ').trim()}`);
  }
}

await Promise.all(Array.from({ length: Number(values.jobs) }, work));
console.log(`${caught} of ${total} mutants were caught; they were drawn from ${all.length}`);
