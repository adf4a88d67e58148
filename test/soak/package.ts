/** The package that a soak runs, and the faults that can be planted in it to show that the soak finds them. */

import { execFileSync } from 'node:child_process';
import { readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../check/steps.ts';
import { type Patch, patched } from '../sim/node/mutant-loader.ts';
import { scratch } from '../support/scratch.ts';

export const PLANTS: Readonly<Record<string, Patch>> = {
  // The array and its place in the list take 96 bytes.
  leak: {
    file: 'dispatch/dispatch.js',
    find: 'execute(client, given, follows = false) {',
    replace: 'execute(client, given, follows = false) { (globalThis.leaked ??= []).push(new Array(5).fill(0));',
  },
  'unsorted-slots': {
    file: 'repl/purge/convergence.js',
    find: '[...converged].sort((a, b) => a - b)',
    replace: '[...converged]',
  },
  // One GETDEL in twenty gets an error that would be right during a fault.
  'stray-error': {
    file: 'dispatch/dispatch.js',
    find: 'execute(client, given, follows = false) {',
    replace: `execute(client, given, follows = false) {
      if (given.text(0) === 'GETDEL' && Math.random() < 0.05)
        given = given.constructor.of('EVAL', 'return redis.error_reply("NOQUORUM planted")', '0');`,
  },
  // One SET in a hundred is acknowledged, but has changed another key.
  'lost-write': {
    file: 'dispatch/dispatch.js',
    find: 'execute(client, given, follows = false) {',
    replace: `execute(client, given, follows = false) {
      if (given.text(0) === 'SET' && Math.random() < 0.01) given = given.constructor.of('SET', 'lost', '1');`,
  },
};

/** Packs the present build as for a release, unpacks it, and returns the path of its program. */
export function installPackage(plant: Patch | undefined): string {
  const directory = scratch();
  // npm 10 runs `prepare` despite --ignore-scripts, which would rebuild dist/ under other tests.
  const flags = ['--silent', '--offline', '--ignore-scripts', '--script-shell=true', '--pack-destination', directory];
  const name = execFileSync('npm', ['pack', ...flags], { cwd: ROOT, encoding: 'utf8' }).trim();
  execFileSync('tar', ['-xzf', name], { cwd: directory });
  symlinkSync(join(ROOT, 'node_modules'), join(directory, 'node_modules'));
  const dist = join(directory, 'package/dist');
  if (plant !== undefined) {
    const path = join(dist, 'src', plant.file);
    writeFileSync(path, patched(readFileSync(path, 'utf8'), plant));
    rmSync(join(dist, 'bundle'), { recursive: true });
  }
  return join(dist, 'src/main.js');
}
