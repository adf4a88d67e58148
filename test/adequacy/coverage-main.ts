/** `npm run suite -- coverage`: runs a check under V8's block coverage, and has c8 report it. */

import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, rmSync, utimesSync } from 'node:fs';
import { markdownTable } from '../bench/statistics.ts';
import { ROOT } from '../check/steps.ts';
import { commandLine } from '../support/command-line.ts';
import { COUNTS, MEASURED, REPORTS } from './measured.ts';

const HELP = `npm run suite -- coverage [--add] [--report] [-- ARGUMENTS of npm run check]

Runs the check (default: short), and prints the coverage of ${MEASURED.join(', ')}.
The annotated sources are in .check/coverage/html.

  --add     adds to the counts of earlier runs, which requires that src/ has not changed
  --report  only reports those counts`;

const KINDS = ['branches', 'functions', 'lines'] as const;
type Summary = Record<string, Record<(typeof KINDS)[number], { total: number; covered: number }>>;

const flag = { type: 'boolean', default: false } as const;
const { values, positionals } = commandLine(HELP, { options: { add: flag, report: flag }, allowPositionals: true });

function run(words: readonly string[], env = process.env): void {
  const { status } = spawnSync(process.execPath, words, { cwd: ROOT, stdio: 'inherit', env });
  if (status !== 0) process.exitCode = 1;
}

function measure(words: readonly string[]): void {
  if (!values.add) rmSync(REPORTS, { recursive: true, force: true });
  mkdirSync(COUNTS, { recursive: true });
  // The bundle has no source map. The program leaves it aside while it seems out of date.
  const bundle = `${ROOT}dist/bundle/program.js`;
  utimesSync(bundle, 0, 0);
  const recorder = new URL('recorder.js', import.meta.url).href;
  run(['dist/test/check/main.js', ...words], { ...process.env, NODE_OPTIONS: `--import ${recorder}` });
  utimesSync(bundle, new Date(), new Date());
}

function report(): void {
  const places = [`--temp-directory=${COUNTS}`, `--reports-dir=${REPORTS}html`];
  const reporters = ['html', 'json', 'json-summary'].map((name) => `--reporter=${name}`);
  run(['node_modules/c8/bin/c8.js', 'report', '--merge-async', ...places, ...reporters]);
  const files = Object.entries(JSON.parse(readFileSync(`${REPORTS}html/coverage-summary.json`, 'utf8')) as Summary);
  const cellsOf = (prefix: string): string[] =>
    KINDS.map((kind) => {
      const counts = files.filter(([path]) => path.startsWith(`${ROOT}src/${prefix}`)).map(([, file]) => file[kind]);
      const sum = (name: 'total' | 'covered'): number => counts.reduce((all, each) => all + each[name], 0);
      return `${((100 * sum('covered')) / sum('total')).toFixed(1)} % of ${sum('total')}`;
    });
  const rows = MEASURED.map((folder) => [folder, ...cellsOf(`${folder}/`)]);
  console.log(markdownTable(['folder', ...KINDS], [...rows, ['all', ...cellsOf('')]]));
}

if (!values.report) measure(positionals.length > 0 ? positionals : ['short']);
report();
