/**
 * Transactions in clusters of several sizes, in virtual time: `node dist/test/bench/virtual-transactions-main.js 3 5`.
 * It shows what the protocol's round trips cost if each node has a machine of its own. The clients are spread over the
 * nodes, and each runs a script that increments four keys.
 */

import { markdownTable } from './statistics.ts';
import { openStage, virtualRate } from './virtual-load.ts';

const CLIENTS = 50;
const SCRIPT = `for i = 1, 3 do redis.call('INCR', KEYS[i]) end return redis.call('INCR', KEYS[4])`;

let serial = 0;
const PREFIXES: Record<string, () => string> = {
  'shared keys': () => '',
  'shared keys, one hash tag': () => '{t}',
  'keys of its own': () => `${serial++}:`,
};

const rows: string[][] = [];
for (const nodes of process.argv.length > 2 ? process.argv.slice(2).map(Number) : [3, 4, 5, 7]) {
  const stage = (await openStage(nodes)).withFastDisks();
  const clients = Array.from({ length: CLIENTS }, (_, i) => i % nodes);
  const row = [String(nodes)];
  for (const nextPrefix of Object.values(PREFIXES)) {
    const command = (): string[] => {
      const prefix = nextPrefix();
      return ['EVAL', SCRIPT, '4', ...['a', 'b', 'c', 'd'].map((name) => prefix + name)];
    };
    // During the warm-up, the nodes notice the contention and take leases.
    await virtualRate(stage, clients, 300, command);
    row.push(String(await virtualRate(stage, clients, 800, command)));
  }
  rows.push(row);
}
console.log(markdownTable(['nodes', ...Object.keys(PREFIXES)], rows));
