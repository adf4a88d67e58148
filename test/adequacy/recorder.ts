/**
 * Is loaded into every process of a measured check, and stores V8's counts when it exits. NODE_V8_COVERAGE would also
 * store those of all other files and their source maps, which is gigabytes for the whole check.
 */

import { randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { Session } from 'node:inspector';
import { COUNTS, MEASURED, STEP_VARIABLE } from './measured.ts';

const folders = MEASURED.map((folder) => new URL(`../../src/${folder}/`, import.meta.url).href);

process.env[STEP_VARIABLE] ||= /dist\/(.*\.test)\.js$/.exec(process.argv[1] ?? '')?.[1] ?? '';

const session = new Session();
session.connect();
session.post('Profiler.enable');
session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true });

process.once('exit', () => {
  const step = process.env[STEP_VARIABLE];
  if (step === undefined) return;
  const { user, system } = process.cpuUsage();
  // A simulation may wait long for the processor, and a test of real servers for much else.
  const waits = !/^test\/(?:sim|model)\//.test(step) && process.argv[1]?.endsWith('.test.js') === true;
  const seconds = waits ? process.uptime() : (user + system) / 1e6;
  session.post('Profiler.takePreciseCoverage', (error, taken) => {
    if (error !== null) throw error;
    const result = taken.result.filter(({ url }) => folders.some((folder) => url.startsWith(folder)));
    try {
      writeFileSync(`${COUNTS}${randomUUID()}.json`, JSON.stringify({ step, seconds, result }));
    } catch {
      // Some tests run a node as another user, or with a limit on the size of files.
    }
  });
});
