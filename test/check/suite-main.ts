/** `npm run suite`: starts the program of one suite in the foreground, with the caller's arguments. */

import { spawnSync } from 'node:child_process';
import { commandLine, refuse } from '../support/command-line.ts';
import { ROOT } from './steps.ts';
import { describeSuites, SUITES } from './suites.ts';

const HELP = `npm run suite -- SUITE [ARGUMENT ...]

${describeSuites(({ command }) => command !== undefined)}

npm run suite -- SUITE --help lists the arguments of a suite.
npm run check -- --help lists all suites, including those that take no arguments.`;

const [name = '--help', ...words] = process.argv.slice(2);
commandLine(HELP, { args: [name], allowPositionals: true });
const suite = SUITES[name] ?? refuse(`there is no suite ${name}`);
const [program, ...start] = suite.command ?? refuse(`${name} takes no arguments: use npm run check -- ${name}`);
process.exitCode = spawnSync(program, [...start, ...words], { cwd: ROOT, stdio: 'inherit' }).status ?? 1;
