/**
 * The rows of `large-strings` on SET and GET of a whole large string: how long they take, how long another client of the
 * same node waits meanwhile, and how much the largest process grows.
 */

import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import type { ServerProcess } from '../support/server-process.ts';
import { residentBytes } from './process-cpu.ts';
import { fixed, median, quantile } from './statistics.ts';

export const WHOLE_COMMANDS = ['set', 'get'] as const;

export const WHOLE_HEADER = [
  '',
  'size',
  'server',
  'ms',
  "other client's p99, ms",
  'its longest wait, ms',
  'growth / value',
];

/** The other client sends a command at this interval whether or not it has been answered, so a stall counts in full. */
const PROBE_MS = 2;

/** It takes turns on this many connections. The commands of one would run in order, and so wait for one another. */
const PROBE_CONNECTIONS = 25;

/** Lets the compilers warm up, and later lets a memtable flush finish. */
const SETTLE_MS = 1_000;

const KEY = 'whole';

/** Sends a request and receives a reply of `length` bytes into `into`. Rejects if the reply is an error. */
async function exchange(port: number, request: readonly (string | Uint8Array)[], into: Buffer): Promise<void> {
  let received = 0;
  const callback = (length: number, bytes: Uint8Array): boolean => {
    if (received === 0 && bytes[0] === 0x2d)
      socket.destroy(new Error(Buffer.from(bytes.subarray(0, length)).toString()));
    else if (received + length > into.length) socket.destroy(new Error('the reply is too long'));
    else into.set(bytes.subarray(0, length), received);
    received += length;
    if (received === into.length) socket.destroy();
    return true;
  };
  const socket = connect({ port, host: '127.0.0.1', onread: { buffer: Buffer.alloc(256 * 1024), callback } });
  for (const part of request) socket.write(part);
  await once(socket, 'close');
  if (received !== into.length) throw new Error('the connection was closed before the end of the reply');
}

/** Runs `work` while another client alternates SET and GET of a short string. Returns that client's waits in ms. */
async function waitsDuring(
  clients: readonly RawClient[],
  work: Promise<unknown>,
  sample: () => void,
): Promise<number[]> {
  const waits: Promise<number>[] = [];
  const ask = async (i: number): Promise<number> => {
    const sentMs = performance.now();
    const client = clients[i % clients.length] as RawClient;
    const key = `other:${i % clients.length}`;
    const reply = await (i % 2 === 0 ? client.call('SET', key, i) : client.call('GET', key));
    if (reply instanceof RespError) throw new Error(reply.message);
    return performance.now() - sentMs;
  };
  const timer = setInterval(() => {
    if (waits.push(ask(waits.length)) % 5 === 0) sample();
  }, PROBE_MS);
  await work.finally(() => clearInterval(timer));
  sample();
  return Promise.all(waits);
}

function digestOf(bytes: Uint8Array): string {
  return createHash('sha1').update(bytes).digest('hex');
}

/**
 * Returns a row for each command. The waits are those of all rounds together. The growth is that of the first round,
 * from the resident memory before its SET to the highest during the command. Requires: the servers have just started.
 */
export async function wholeRows(
  server: string,
  nodes: readonly ServerProcess[],
  { size, rounds }: { readonly size: number; readonly rounds: number },
): Promise<string[][]> {
  const { port } = nodes[0] as ServerProcess;
  const value = randomBytes(size);
  const bulk = `$${size}\r\n`;
  const got = Buffer.alloc(bulk.length + size + 2, 1);
  const key = `$${KEY.length}\r\n${KEY}\r\n`;
  const commands = {
    set: () => exchange(port, [`*3\r\n$3\r\nSET\r\n${key}${bulk}`, value, '\r\n'], Buffer.alloc('+OK\r\n'.length)),
    get: () => exchange(port, [`*2\r\n$3\r\nGET\r\n${key}`], got),
  };
  const other = await Promise.all(Array.from({ length: PROBE_CONNECTIONS }, () => RawClient.connect({ port })));
  await waitsDuring(other, sleep(SETTLE_MS), () => {});
  const before = nodes.map(({ pid }) => residentBytes(pid));
  const results = WHOLE_COMMANDS.map((name) => ({ name, ms: [] as number[], waits: [] as number[], grown: 0 }));
  for (let round = 0; round < rounds; round++) {
    for (const result of results) {
      const sample = (): void => {
        const grown = nodes.map(({ pid }, i) => residentBytes(pid) - (before[i] as number));
        if (round === 0) result.grown = Math.max(result.grown, ...grown);
      };
      const startMs = performance.now();
      const timed = commands[result.name]().then(() => result.ms.push(performance.now() - startMs));
      result.waits = result.waits.concat(await waitsDuring(other, timed, sample));
      await sleep(SETTLE_MS);
    }
    if (digestOf(got.subarray(bulk.length, -2)) !== digestOf(value)) throw new Error('GET has returned another value');
    got.fill(1);
  }
  await Promise.all(other.map((client) => client.close()));
  return results.map(({ name, ms, waits, grown }) => {
    const sorted = waits.toSorted((a, b) => a - b);
    const figures = [fixed(median(ms), 0), fixed(quantile(sorted, 0.99), 1), fixed(sorted.at(-1) ?? 0, 0)];
    return [name.toUpperCase(), `${size / 1e6} MB`, server, ...figures, fixed(grown / size, 1)];
  });
}
