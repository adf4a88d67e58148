/** A source for REPLICAOF that sends given bytes. It stands for a Redis with modules. */

import { type AddressInfo, createServer, type Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { encodeCommand, type Word } from '../support/raw-client.ts';
import { bytes } from '../support/redis-modules.ts';
import type { At } from './replication-support.ts';

export function commands(...lines: readonly (string | Word[])[]): Buffer {
  return bytes(...lines.map((line) => encodeCommand(typeof line === 'string' ? line.split(' ') : line)));
}

/**
 * Answers the requests of a replica, which come one at a time, with a full synchronization.
 * `replies` has those to other commands, by name; null closes the connection.
 */
export async function mockSource(
  t: TestContext,
  snapshot: Buffer | (() => Buffer),
  replies: Readonly<Record<string, Buffer | string | null>> = {},
): Promise<At & { send(stream: Buffer): void; disconnect(): void }> {
  let replica: Socket | undefined;
  const server = createServer((socket) => {
    socket.on('error', () => undefined);
    socket.on('data', (request) => {
      for (const [, name = '', argument] of request
        .toString()
        .matchAll(/\*\d+\r\n\$\d+\r\n([\w.]+)\r\n(?:\$\d+\r\n(\w+))?/g)) {
        const reply = replies[name];
        if (reply === null) socket.destroy();
        else if (reply !== undefined) socket.write(reply);
        else if (name === 'PSYNC') {
          const file = typeof snapshot === 'function' ? snapshot() : snapshot;
          replica = socket.setNoDelay();
          socket.write(bytes(`+FULLRESYNC ${'a'.repeat(40)} 0\r\n$${file.length}\r\n`, file));
        } else if (name === 'CLUSTER') socket.write('-ERR This instance has cluster support disabled\r\n');
        else if (name === 'INFO') socket.write('$19\r\ncluster_enabled:0\r\n\r\n');
        else if (argument !== 'ACK') socket.write(name === 'PING' ? '+PONG\r\n' : '+OK\r\n');
      }
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.after(() => void server.close());
  const { port } = server.address() as AddressInfo;
  return { port, send: (stream) => void replica?.write(stream), disconnect: () => void replica?.destroy() };
}
