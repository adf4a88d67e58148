/** `npm run bench [-- MODE …]` */

import { refuse } from '../support/command-line.ts';

const MODES: Readonly<Record<string, () => Promise<{ run(words: readonly string[]): Promise<void> }>>> = {
  single: () => import('./single.ts'),
  headline: () => import('./headline.ts'),
  types: () => import('./types.ts'),
  hot: () => import('./hot.ts'),
  scripts: () => import('./scripts.ts'),
  million: () => import('./million.ts'),
  aged: () => import('./aged.ts'),
  sketches: () => import('./sketches.ts'),
  'large-strings': () => import('./large-strings.ts'),
  transactions: () => import('./transactions.ts'),
  search: () => import('./search.ts'),
  queue: () => import('./queue.ts'),
  cluster: () => import('./cluster.ts'),
  app: () => import('./app.ts'),
  patterns: () => import('./patterns.ts'),
  order: () => import('./order.ts'),
  changes: () => import('./changes.ts'),
  followers: () => import('./followers.ts'),
  ranges: () => import('./ranges.ts'),
  shards: () => import('./shards.ts'),
  cores: () => import('./cores.ts'),
  series: () => import('./series.ts'),
  waiting: () => import('./waiting.ts'),
  load: () => import('./load.ts'),
  mixed: () => import('./mixed.ts'),
  'service-level': () => import('./service-level.ts'),
  deep: () => import('./deep.ts'),
  manifest: () => import('./manifest.ts'),
  budget: () => import('./budget.ts'),
  linked: () => import('./linked.ts'),
  eviction: () => import('./eviction.ts'),
  engine: () => import('./engine.ts'),
  stalls: () => import('./stalls.ts'),
  blobs: () => import('./blobs.ts'),
  amplification: () => import('./amplification.ts'),
  growth: () => import('./growth.ts'),
  repair: () => import('./repair.ts'),
  background: () => import('./background.ts'),
  'bad-day': () => import('./bad-day.ts'),
  settling: () => import('./settling.ts'),
  refill: () => import('./refill.ts'),
  trees: () => import('./trees.ts'),
  console: () => import('./console.ts'),
  bus: () => import('./bus.ts'),
};

const HELP = `npm run bench -- [MODE] [options]
  single (default)   one node beside the real redis-server
  headline           the README's table: one node and three, beside Redis, Redis with replicas, and Kvrocks
  types              all data types: redis-benchmark's default run and EVAL
  hot                commands on one key: one node beside redis-server, three nodes beside a SET
  scripts            Lua scripts
  million            collections of a million elements
  aged               used collections: the cost of a step by the number of past changes
  sketches           Bloom and cuckoo filters and the other sketches, beside a SET and beside Kvrocks
  large-strings      SETBIT, APPEND, SETRANGE and GETRANGE by the size of the string
  transactions       transactions at three nodes, on shared rows and on others
  search             secondary indexes: queries, writes, backfill, text and vectors
  queue              BullMQ at one node and at three
  cluster            three nodes beside one redis-server and beside three
  app                one connection of ioredis and of node-redis, on every shape, with and without delay
  patterns           everyday patterns on every shape, beside Redis with and without replicas: cliffs and CPU
  order              what the order of pipelined commands costs at three and five nodes
  changes            what the change feed adds to a write, and the lag of a consumer and of an archive
  followers          a Redis that follows: its first copy beside an export, its lag, and what it adds to a write
  ranges             ranges in an ordered prefix on one node and on three, and what the order adds to a new key
  shards             --shards 2 beside one process: CPU of an operation, by the kind of client
  cores              what I/O threads, shards and more machines would serve with a core for each thread; overload
  series             time series beside a SET and beside Kvrocks, and the size of a sample
  waiting            what idle blocked clients cost at three and five nodes, and how soon they are woken
  load               many keys on one node, read and checked meanwhile
  mixed              1 kB values and 80 % reads at a fixed rate: p99 warm and cold, the sustainable rate, overload
  service-level      the same load for minutes, beside Kvrocks: the windows of five seconds in which p99 holds
  deep               30 GB on one node, beside Kvrocks: write amplification, disk, restart, sustainable rate
  manifest           how long flushes and compactions hold the event loop of a store of 1 TB
  budget             peak resident memory of a node with a memory-budget of 256 MiB and 10 GB of data
  linked             two linked centres: local latency, CPU of a write, lag, catching up, unlinked keys
  eviction           cache use beside redis-server: hit rate, stored bytes, stalls and disk space
  engine             the engine beside classic-level (LevelDB), lmdb and rocksdb
  stalls             how long the engine holds the event loop
  blobs              the engine with and without blob files, scaled down
  amplification      bytes written for each byte put
  growth             cost, memory and open time as the data grows
  repair             how copies heal at three nodes
  background         clients' latency during a move, a backfill and a purge at once
  bad-day            what clients notice when a node pauses, dies or restarts, beside Redis with Sentinel and etcd
  settling           how soon five empty nodes balance, and a backfill beside one light client
  refill             how fast new replicas are filled, without a limit and with one
  trees              what keeping the hash trees costs a SET
  console            how soon the web console opens, and what an open page costs a node
  bus                what a request between two nodes costs
Each mode has options of its own: -- single --help
`;

const words = process.argv.slice(2);
const named = words[0] !== undefined && !words[0].startsWith('-');
const mode = MODES[named ? (words[0] as string) : 'single'];
if (words[0] === '--help' || words[0] === '-h') console.log(HELP.trimEnd());
else if (mode === undefined) refuse(`no such bench: ${words[0]}`);
else {
  const { run } = await mode();
  await run(named ? words.slice(1) : words);
}
