#!/usr/bin/env node
/**
 * Starts the program (cli/program.ts), from a bundle of all its modules if that is current: reading each of them takes longer than
 * all else that a node does until it serves.
 */

import { currentBundle } from './env/bundle.ts';
import { endOnUnhandledSignals } from './env/first-process.ts';

endOnUnhandledSignals();
const bundle = currentBundle();
if (bundle === undefined) await import('./cli/program.ts');
else await import(bundle);
