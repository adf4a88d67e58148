/** Transactions from many connections, which redis-benchmark cannot send, and what the servers used meanwhile. */

import type { ServerProcess } from '../support/server-process.ts';
import { encodeCommand, RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { cpuUs } from './process-cpu.ts';
import type { Measured, Shape } from './redis-benchmark.ts';

/** Transactions that are encoded in advance: the clients share the processors with the servers. */
const READY = 2;

function encoded(inside: readonly (readonly string[])[]): { bytes: Buffer; replies: number } {
  const all = inside.length === 1 ? inside : [['MULTI'], ...inside, ['EXEC']];
  return { bytes: Buffer.concat(all.map((words) => encodeCommand(words))), replies: all.length };
}

/**
 * Runs `shape.requests` transactions, or as many as fit into `seconds`, `shape.pipeline` of them sent together; the clients are
 * spread over `asked`.
 * `commands` makes those of one transaction from a number below `shape.keys`; a single one is sent without MULTI. One that came to
 * nothing, since too many others wanted its rows, is sent again. Throws at any other error reply.
 */
export async function measureTransactions(
  asked: readonly ServerProcess[],
  servers: readonly ServerProcess[],
  shape: Shape,
  commands: (number: number) => readonly (readonly string[])[],
  seconds = Number.POSITIVE_INFINITY,
): Promise<Measured> {
  const cpu = (): number => servers.reduce((sum, server) => sum + cpuUs(server.pid), 0);
  const latencies: number[] = [];
  let left = seconds === Number.POSITIVE_INFINITY ? shape.requests : Number.POSITIVE_INFINITY;
  let done = 0;
  const clients = await Promise.all(
    Array.from({ length: shape.clients }, (_, i) =>
      RawClient.connect({ port: (asked[i % asked.length] as ServerProcess).port }),
    ),
  );
  const ready = Array.from({ length: READY }, (_, number) => encoded(commands(number)));
  const run = async (client: RawClient): Promise<void> => {
    while (left > 0 && performance.now() < endMs) {
      const count = Math.min(shape.pipeline, left);
      left -= count;
      const sent: Buffer[] = [];
      let replies = 0;
      for (let i = 0; i < count; i++) {
        const number = Math.floor(Math.random() * Math.max(1, shape.keys));
        const transaction = ready[number] ?? encoded(commands(number));
        sent.push(transaction.bytes);
        replies += transaction.replies;
      }
      const started = performance.now();
      client.send(Buffer.concat(sent));
      done += count;
      for (let i = 0; i < replies; i++) {
        const reply = await client.reply();
        if (!(reply instanceof RespError)) continue;
        if (!reply.message.startsWith('NOQUORUM')) throw new Error(reply.message);
        left++;
        done--;
      }
      latencies.push(performance.now() - started);
    }
  };
  const before = cpu();
  const started = performance.now();
  const endMs = started + seconds * 1000;
  await Promise.all(clients.map(run));
  const tookSeconds = (performance.now() - started) / 1000;
  const used = cpu() - before;
  await Promise.all(clients.map((client) => client.close()));
  latencies.sort((a, b) => a - b);
  const at = (share: number): number => latencies[Math.floor((latencies.length - 1) * share)] ?? Number.NaN;
  return { perSecond: done / tookSeconds, p50Ms: at(0.5), p99Ms: at(0.99), cpuUs: used / done };
}
