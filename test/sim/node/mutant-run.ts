/** Looks for a mutant, in a process of its own whose modules are patched: see mutants.ts. */

import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import modules, { type LoadFnOutput, register } from 'node:module';
import { type Patch, patchedModule } from './mutant-loader.ts';
import { ROOT, SIMULATION_FLAGS } from '../../check/steps.ts';
import { STEP_VARIABLE } from '../../adequacy/measured.ts';

type Load = (url: string, context: object, nextLoad: (url: string, context: object) => LoadFnOutput) => LoadFnOutput;

/** Node.js 20 has only hooks on another thread, with which loading the product takes seconds longer. */
const { registerHooks } = modules as { readonly registerHooks?: (hooks: { load: Load }) => void };

let applied: readonly Patch[] = [];

/** How the product of this process differs from the compiled files, apart from its number of slots. */
export function appliedPatches(): readonly Patch[] {
  return applied;
}

/** Breaks the product in one place. Must be called before anything of `src/` is loaded. */
export function applyMutant(name: string, among: Readonly<Record<string, Patch>>): void {
  const mutant = among[name];
  if (mutant === undefined) throw new Error(`no mutant ${name}; there are ${Object.keys(among).join(', ')}`);
  const { file, find, replace, also } = mutant;
  const data: Patch = { file, find, replace, ...(also === undefined ? {} : { also }) };
  applyPatches([data]);
}

/** Must be called at most once, before anything of `src/` is loaded. */
export function applyPatches(patches: readonly Patch[]): void {
  applied = patches;
  patches.forEach((patch, i) => registerPatch(`mutant-loader.js?patch=${i}`, patch));
  // What only a broken product reaches is not covered, and the patch shifts the positions in its file.
  Reflect.deleteProperty(process.env, STEP_VARIABLE);
}

/** The loader sees only the files that are loaded, so it would not notice that the file of a patch is gone. */
function registerPatch(loader: string, data: Patch): void {
  for (const { file } of [data, data.also ?? data]) {
    if (!existsSync(`${ROOT}src/${file.replace(/js$/, 'ts')}`)) throw new Error(`the patched file ${file} is gone`);
  }
  if (registerHooks === undefined) register<Patch>(new URL(loader, import.meta.url), { data });
  else registerHooks({ load: (url, context, nextLoad) => patchedModule(url, nextLoad(url, context), data) });
}

/** Has the product divide its keys into fewer slots. Must be called before anything of `src/` is loaded. The last call counts. */
export function useSlots(count: number): void {
  const data: Patch = {
    file: 'schema/slot.js',
    find: 'const SLOT_COUNT = ',
    replace: `const SLOT_COUNT = ${count}; // `,
    // A query names its buckets in the encoding of slots.
    also: {
      file: 'routing/scans/bucket-layout.js',
      find: 'const TARGET_BUCKETS = ',
      replace: `const TARGET_BUCKETS = ${Math.min(count, 256)}; // `,
    },
  };
  // A module of its own, since a mutant may be there too.
  registerPatch(`mutant-loader.js?slots=${count}`, data);
}

/**
 * Runs the simulation with one mutant in a process of its own; what it printed, and whether it was caught. `words`: more
 * of the command line.
 */
export function hunt(
  name: string,
  options: { readonly seed: number; readonly seeds: number; readonly words?: readonly string[] },
): Promise<{ caught: boolean; output: string }> {
  const main = new URL('../main.js', import.meta.url).pathname;
  const words = ['--mutant', name, '--seed', String(options.seed), '--seeds', String(options.seeds)];
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [...SIMULATION_FLAGS, main, ...words, ...(options.words ?? [])], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    let output = '';
    child.stdout.on('data', (bytes: Buffer) => {
      output += bytes.toString();
    });
    child.on('error', reject);
    child.on('close', () => {
      if (/^(?:not )?caught /m.test(output)) resolve({ caught: /^caught by seed/m.test(output), output });
      else reject(new Error(`the run of the mutant ${name} ended without a verdict\n${output}`));
    });
  });
}
