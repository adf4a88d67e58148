/** Builds a release from its commit, with its own dependencies and build scripts, and this checkout's compiler and bundler. */

import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../check/steps.ts';

/** Inside the checkout, so that the build scripts find its development packages. */
const BUILDS = `${ROOT}dist/released`;

/** The sources were checked when they were released, and a later compiler may be stricter. */
const PROJECT = { extends: './tsconfig.json', compilerOptions: { noCheck: true, sourceMap: false }, include: ['src'] };

/** Returns the folder of the built release. Only the first call in a checkout builds it. */
export function builtRelease(commit: string): string {
  const target = join(BUILDS, `kvorum-${commit}`);
  if (existsSync(target)) return target;
  mkdirSync(BUILDS, { recursive: true });
  const draft = mkdtempSync(`${target}.new-`);
  try {
    build(commit, draft);
    renameSync(draft, target);
  } catch (error) {
    // Another test file may have built the same release meanwhile.
    if (!existsSync(target)) throw error;
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
  return target;
}

function build(commit: string, folder: string): void {
  const run = (command: string, ...words: string[]): unknown =>
    execFileSync(command, words, { cwd: folder, encoding: 'utf8' });
  const sources = join(folder, 'sources.tar');
  run('git', '-C', ROOT, 'archive', '--output', sources, commit, '--', '.', ':!test', ':!redis-compat-tests', ':!docs');
  run('tar', '-xf', sources, '--no-same-owner');
  rmSync(sources);
  // This keeps the locked versions too. `npm ci` refuses the early lock files, which lack the packages of other platforms.
  run(
    'npm',
    'install',
    '--omit=dev',
    '--ignore-scripts',
    '--prefer-offline',
    '--no-audit',
    '--no-fund',
    '--loglevel=error',
  );
  writeFileSync(join(folder, 'tsconfig.program.json'), JSON.stringify(PROJECT));
  run(process.execPath, `${ROOT}node_modules/typescript/bin/tsc`, '--project', 'tsconfig.program.json');
  if (existsSync(join(folder, 'scripts/bundle.js'))) run(process.execPath, 'scripts/bundle.js');
  // Release c29f7863 crashes on its saved bytecode after an update of Node.js.
  rmSync(join(folder, 'dist/bundle/serve.body.cache'), { force: true });
}
