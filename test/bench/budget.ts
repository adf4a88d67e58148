/** The peak resident memory of one node whose data is many times its `memory-budget`. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { SLOT_COUNT, slotOf } from '../../src/schema/slot.ts';
import { memoryBytes } from '../../src/config/option.ts';
import { must } from '../../src/util/assert.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { errorText, fill, keyText, sendAtFixedRate, type Traffic, uniformKeys } from './fixed-rate-load.ts';
import { MixedServer, SERVER_KINDS } from './mixed-servers.ts';
import { fixed, machine, markdownTable, mebibytes, quantile, whole } from './statistics.ts';

const HELP = `npm run bench -- budget [options]
  --budget SIZE       the node's memory-budget (default 256mb)
  --data SIZE         the size of all values together (default 10g)
  --bytes N           size of a value (default 1000)
  --rate N            requests a second (default 8000)
  --seconds N         of each row after the fill (default 30)
  --dir DIR           keeps the data there, and uses it again in the next run with the same sizes
  --flags WORDS       for Kvorum, as --flags='--compression lz4'
`;

const HEADER = ['row', 'requests/s', 'p99 ms', 'CPU µs', 'compactions', 'peak MiB', 'of the budget', 'errors'];

/** What a row has done. */
interface Work {
  readonly requests: number;
  readonly errors: ReadonlyMap<string, number>;
  readonly latenciesMs?: Float32Array;
}

export async function run(words: readonly string[]): Promise<void> {
  const options = {
    budget: { type: 'string', default: '256mb' },
    data: { type: 'string', default: '10g' },
    bytes: { type: 'string', default: '1000' },
    rate: { type: 'string', default: '8000' },
    seconds: { type: 'string', default: '30' },
    dir: { type: 'string' },
    flags: { type: 'string', default: '' },
  } as const;
  const { values } = commandLine(HELP, { args: words, options }, ['bytes', 'rate', 'seconds']);
  const size = (word: string): number => memoryBytes(word) || refuse(`'${word}' is not a size such as 256mb`);
  const budgetBytes = size(values.budget);
  const valueBytes = Number(values.bytes);
  const data = { keys: Math.ceil(size(values.data) / valueBytes), valueBytes };
  const traffic: Traffic = {
    ...data,
    perSecond: Number(values.rate),
    seconds: Number(values.seconds),
    connections: 48,
    readShare: 0.8,
    nextKey: uniformKeys(data.keys),
    maxInFlight: 30_000,
  };
  const root = values.dir ?? mkdtempSync(join(tmpdir(), 'kvorum-budget-'));
  const server = new MixedServer(must(SERVER_KINDS['node'], 'one node'), join(root, 'node'), data);
  const rows: string[][] = [];

  const row = async (name: string, work: () => Promise<Work>): Promise<void> => {
    const compactions = await engineField(server, 'compactions');
    const [startMs, startUs] = [performance.now(), server.cpuUs];
    const { requests, errors, latenciesMs } = await work();
    const peakBytes = server.takePeakResidentBytes();
    const cells = [
      name,
      whole((1000 * requests) / (performance.now() - startMs)),
      latenciesMs === undefined ? '' : fixed(quantile(latenciesMs.sort(), 0.99), 1),
      fixed((server.cpuUs - startUs) / requests, 0),
      whole((await engineField(server, 'compactions')) - compactions),
      mebibytes(peakBytes),
      fixed(peakBytes / budgetBytes, 2),
      errorText(errors),
    ];
    console.error(cells.join('  '));
    rows.push(cells);
  };
  const send = async (readShare: number): Promise<Work> => {
    const outcome = await sendAtFixedRate(server.ports, { ...traffic, readShare });
    return { ...outcome, requests: outcome.answered };
  };

  console.log(`${await machine()}; ${whole(data.keys)} keys of ${valueBytes} bytes, memory-budget ${values.budget}`);
  try {
    const flags = ['--memory-budget', values.budget, ...values.flags.split(' ').filter((word) => word !== '')];
    if (!(await server.start({ flags }))) {
      const order = inSlotOrder(data.keys);
      await row('fill', async () => {
        const errors = await fill(server.ports, data, (i) => order[i] as number);
        if (errors.size === 0) server.markFilled();
        return { requests: data.keys, errors };
      });
    }
    server.dropPageCache();
    await row('80 % reads, cold', () => send(0.8));
    await row('writes only', () => send(0));
    await row('80 % reads, after them', () => send(0.8));
    console.log(`\n${markdownTable(HEADER, rows)}\n`);
    console.log(`SSTables: ${mebibytes(await engineField(server, 'tables_bytes'))} MiB`);
  } finally {
    await server.stop();
    if (values.dir === undefined) rmSync(root, { recursive: true, force: true });
  }
}

/** The numbers of all keys, in the order in which a node stores them. Filled in that order, few SSTables must be merged. */
function inSlotOrder(keys: number): Uint32Array {
  const slots = Uint16Array.from({ length: keys }, (_, key) => {
    const bytes = Buffer.from(keyText(key), 'latin1');
    return slotOf(bytes, 0, bytes.length);
  });
  const starts = new Uint32Array(SLOT_COUNT + 1);
  for (const slot of slots) (starts[slot + 1] as number)++;
  for (let slot = 1; slot < SLOT_COUNT; slot++) (starts[slot] as number) += starts[slot - 1] as number;
  const order = new Uint32Array(keys);
  for (const [key, slot] of slots.entries()) order[(starts[slot] as number)++] = key;
  return order;
}

async function engineField(server: MixedServer, name: string): Promise<number> {
  const client = await RawClient.connect({ port: must(server.ports[0], 'a port') });
  const info = (await client.call('INFO', 'engine')) as string;
  await client.close();
  return Number(new RegExp(`^${name}:(\\d+)`, 'm').exec(info)?.[1]);
}
