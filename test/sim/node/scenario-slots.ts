/**
 * Loaded ahead of each simulation test (test/check/steps.ts). A file of directed scenarios runs with 256 slots, because
 * most of a scenario's time otherwise goes into repairing and recovering slots that it never uses.
 * KVORUM_SCENARIO_SLOTS names another power of two, such as 16384.
 */

import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { useSlots } from './mutant-run.ts';

/** These files name ranges of slots, count work per slot, or also run random simulations on chosen seeds. */
const NEED_ALL_SLOTS = new Set(['drift', 'keyspace-cost', 'newcomer', 'node', 'pipelines']);

const file = process.argv[1] ?? '';
const isScenarioFile = file.endsWith('.test.js') && readFileSync(file, 'utf8').includes('/scenario.js');
if (isScenarioFile && !NEED_ALL_SLOTS.has(basename(file, '.test.js'))) {
  useSlots(Number(process.env['KVORUM_SCENARIO_SLOTS'] ?? 256));
}
