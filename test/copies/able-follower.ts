/**
 * A follower that has every module, which no server of the tests has. It says so when it is asked, and passes its copy
 * and its stream on to another Kvorum, as an import and as commands.
 */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { untilConfirmed } from '../migration/psync/support.ts';
import { encodeCommand } from '../support/raw-client.ts';
import { decodeReply, Incomplete } from '../support/resp-decoder.ts';
import { succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import type { ServerProcess } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { runAll } from './session.ts';

function commandsIn(bytes: Buffer): string[][] {
  const commands: string[][] = [];
  for (let end = 0; ;) {
    const decoded = decodeReply(bytes, end, 'buffer');
    if (decoded instanceof Incomplete) return commands;
    commands.push((decoded.value as Buffer[]).map((word) => word.toString('latin1')));
    ({ end } = decoded);
  }
}

async function answerProbes(t: TestContext): Promise<number> {
  const server = createServer((socket) => {
    let [received, answered] = [Buffer.alloc(0), 0];
    socket.on('error', () => {});
    socket.on('data', (chunk: Buffer) => {
      received = Buffer.concat([received, chunk]);
      for (const [name] of commandsIn(received).slice(answered)) {
        socket.write(name?.startsWith('KV.') ? '-ERR unknown command\r\n' : '-ERR wrong number of arguments\r\n');
        answered++;
      }
    });
  }).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

/** Copies `source` to `target`, awaits `change`, and passes that on too. */
export async function followInto(
  t: TestContext,
  { source, target }: { source: ServerProcess; target: ServerProcess },
  change: () => Promise<unknown>,
): Promise<void> {
  const port = await answerProbes(t);
  const socket = connect(source.port, source.host);
  t.after(() => socket.destroy());
  const chunks: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => chunks.push(chunk));
  socket.write(`REPLCONF listening-port ${port} capa eof\r\nPSYNC ? -1\r\n`);
  let copy: RegExpExecArray | null | undefined;
  const FILE = /^\+OK\r\n\+FULLRESYNC \w+ 1\r\n\$EOF:(\w{40})\r\n(.*)\1$/s;
  await until('the copy has come', () => (copy = FILE.exec(Buffer.concat(chunks).toString('latin1'))) !== null);
  const file = join(scratch(), 'dump.rdb');
  writeFileSync(file, copy?.[2] ?? assert.fail(), 'latin1');
  chunks.length = 0;

  const acknowledge = (): boolean => socket.write(encodeCommand(['REPLCONF', 'ACK', 1 + Buffer.concat(chunks).length]));
  const timer = setInterval(acknowledge, 100);
  try {
    await succeeds('import', file, '--server', target.address);
    await change();
    await untilConfirmed(source, { port });
  } finally {
    clearInterval(timer);
  }
  await runAll(
    target,
    commandsIn(Buffer.concat(chunks)).filter(([name]) => name !== 'REPLCONF'),
  );
}
