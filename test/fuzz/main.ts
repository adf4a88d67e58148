/** `npm run suite -- fuzz [options]`: the tests that draw bytes and streams at random, with many more runs than in `npm test`. */

import { spawnSync } from 'node:child_process';
import { ROOT } from '../check/steps.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import { fuzzFiles } from './files.ts';

const HELP = `npm run suite -- fuzz [options]
  --runs N         of each test (default 20000); a failure prints its seed
  --file TEXT      only the files whose paths contain the text
`;

const { values } = commandLine(
  HELP,
  { options: { runs: { type: 'string', default: '20000' }, file: { type: 'string', default: '' } } },
  ['runs'],
);

const files = fuzzFiles().filter((file) => file.includes(values.file));
if (files.length === 0) refuse(`no file matches ${values.file}`);
const { status } = spawnSync(process.execPath, ['--test', ...files.map((file) => `${ROOT}dist/${file}.js`)], {
  stdio: 'inherit',
  env: { ...process.env, KVORUM_FUZZ_RUNS: values.runs },
});
process.exitCode = status ?? 1;
