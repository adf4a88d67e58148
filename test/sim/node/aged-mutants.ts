/** These patches are no faults. They start the counters of a node shortly before a limit that would take it weeks to reach. */

import type { Patch } from './mutant-loader.ts';

function startAt(file: string, counter: string, value: string): Patch {
  return { file, find: `${counter} 0`, replace: `${counter} ${value}` };
}

export const AGED_COUNTERS: readonly Patch[] = [
  startAt('engine/manifest/manifest.js', 'flushedSequence:', '2 ** 32 - 1500'),
  startAt('repl/register/register-attempt.js', 'this.lastSequence =', '2 ** 32 - 30'),
  startAt('repl/register/read-core.js', 'this.lastId =', '2 ** 32 - 5'),
  startAt('cluster/swim-core.js', 'this.lastProbe =', '2 ** 32 - 100'),
  startAt('dispatch/client-ids.js', 'this.count =', '2 ** 32 - 20'),
  {
    file: 'search/index/segments/segment-set.js',
    find: 'this.nextSerial = 1;',
    replace: 'this.nextSerial = 2 ** 32 - 30;',
  },
  // The ids of a connection's requests reach 2^53 after a month at 50,000 a second.
  {
    file: 'cluster/bus-core.js',
    find: 'out.requestId = ++',
    replace: 'if (this.lastSequence === 700) this.lastSequence = 2 ** 37 - 100; out.requestId = ++',
  },
];
