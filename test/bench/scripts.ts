/**
 * Lua scripts beside the real redis-server: loops, strings, sorting, cjson, cmsgpack and many `redis.call`. The servers
 * take turns; medians of the time until the reply are printed, and of the processor's time of the thread that runs
 * scripts. The ratios are those of the latter: on a busy machine the former tells mostly how long a server had to wait.
 * Then what others notice of scripts: script-waits.ts.
 */

import { readFileSync } from 'node:fs';
import { commandLine } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { startRedis } from '../support/redis-process.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { printWaits } from './script-waits.ts';
import { fixed, machine, markdownTable, median, ratios } from './statistics.ts';

const HELP = `npm run bench -- scripts [options]
  --rounds N       runs of each script at each server (default 15)
  --only TEXT      scripts whose name contains this; "waits": only the first run of a script, and others beside a long one
`;

/** Some 100 kB as JSON. */
const RECORDS = `local records = {}
  for i = 1, 1300 do records[i] = {id = i, name = 'user' .. i, tags = {'a', 'b', 'c'}, score = i * 1.5, ok = true} end `;

const SCRIPTS: Readonly<Record<string, string>> = {
  '3,000,000 additions': 'local sum = 0 for i = 1, 3000000 do sum = sum + i end return sum',
  'recursion: fib(24)':
    'local function fib(n) if n < 2 then return n end return fib(n - 1) + fib(n - 2) end return fib(24)',
  '50,000 small tables': 'local n = 0 for i = 1, 50000 do local t = {x = i, y = 1} n = n + t.x + t.y end return n',
  'a string of 50,000 parts':
    "local t = {} for i = 1, 50000 do t[#t + 1] = 'item' .. i end return #table.concat(t, ',')",
  '20,000 appended characters': "local s = '' for i = 1, 20000 do s = s .. 'x' end return #s",
  'sort 50,000 numbers':
    'local t = {} for i = 1, 50000 do t[i] = (i * 7919) % 100003 end table.sort(t) return t[1] + t[50000]',
  'the same with a function':
    'local t = {} for i = 1, 50000 do t[i] = (i * 7919) % 100003 end table.sort(t, function(a, b) return a > b end) return t[1]',
  'gsub of 4,000 words': "return select(2, string.rep('hello world ', 2000):gsub('%w+', string.upper))",
  'cjson.encode, 100 kB': `${RECORDS} return #cjson.encode(records)`,
  'cjson.decode, 100 kB': `${RECORDS} return #cjson.decode(cjson.encode(records))`,
  'cmsgpack.pack, 100 kB': `${RECORDS} return #cmsgpack.pack(records)`,
  'cmsgpack.unpack, 100 kB': `${RECORDS} return #cmsgpack.unpack(cmsgpack.pack(records))`,
  "20,000 redis.call('incr')": "for i = 1, 20000 do redis.call('incr', KEYS[1]) end return 1",
  "20,000 redis.call('hget')":
    "redis.call('hset', KEYS[1] .. 'h', 'f', 'value') local n = 0 for i = 1, 20000 do n = n + #redis.call('hget', KEYS[1] .. 'h', 'f') end return n",
};

interface Samples {
  readonly elapsedMs: number[];
  readonly cpuMs: number[];
}

/** What the main thread of a process has used of the processor. /proc/PID/stat counts in steps of 10 ms. */
function cpuMs(pid: number): number {
  return Number(readFileSync(`/proc/${pid}/schedstat`, 'latin1').split(' ', 1)[0]) / 1e6;
}

async function measure(client: RawClient, server: ServerProcess, script: string, into: Samples): Promise<string> {
  const cpuBefore = cpuMs(server.pid);
  const startMs = performance.now();
  const reply = await client.call('EVAL', script, '1', 'bench');
  into.elapsedMs.push(performance.now() - startMs);
  into.cpuMs.push(cpuMs(server.pid) - cpuBefore);
  return JSON.stringify(reply);
}

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(
    HELP,
    { args: words, options: { rounds: { type: 'string', default: '15' }, only: { type: 'string', default: '' } } },
    ['rounds'],
  );
  console.log(await machine());
  if (values.only !== 'waits') await compare(values.only, Number(values.rounds));
  if ('waits'.includes(values.only)) await printWaits();
}

async function compare(only: string, rounds: number): Promise<void> {
  const servers = await Promise.all([startRedis(), startKvorum()]);
  const clients = await Promise.all(servers.map(({ port }) => RawClient.connect({ port })));
  const rows: string[][] = [];
  const all: number[] = [];
  try {
    for (const [name, script] of Object.entries(SCRIPTS)) {
      if (!name.includes(only)) continue;
      const samples = servers.map((): Samples => ({ elapsedMs: [], cpuMs: [] }));
      for (let round = 0; round < rounds; round++) {
        const replies: string[] = [];
        for (const [i, server] of servers.entries()) {
          replies.push(await measure(clients[i] as RawClient, server, script, samples[i] as Samples));
        }
        if (replies[0] !== replies[1]) throw new Error(`${name}: ${replies.join(' is not ')}`);
      }
      const [redis, kvorum] = samples as [Samples, Samples];
      const speed = median(ratios(redis.cpuMs, kvorum.cpuMs));
      all.push(speed);
      rows.push([
        name,
        fixed(median(redis.elapsedMs), 1),
        fixed(median(kvorum.elapsedMs), 1),
        fixed(speed, 2),
        fixed(median(redis.cpuMs), 1),
        fixed(median(kvorum.cpuMs), 1),
      ]);
    }
  } finally {
    await Promise.all(clients.map((client) => client.close()));
    await Promise.all(servers.map((server) => server.stop()));
  }
  const header = ['script', 'redis ms', 'kvorum ms', 'times as fast', 'redis CPU ms', 'kvorum CPU ms'];
  console.log(markdownTable(header, rows));
  console.log(`median: ${fixed(median(all), 2)} times as fast as redis-server`);
}
