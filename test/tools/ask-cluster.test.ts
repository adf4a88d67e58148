/** `kvorum status` asks members itself, whatever the node that was asked first thinks of them. */

import assert from 'node:assert/strict';
import { createServer, type Server, type Socket } from 'node:net';
import { after, test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { createNodeEnv } from '../../src/env/node-env.ts';
import type { Timers } from '../../src/env/env.ts';
import { askCluster } from '../../src/tools/status/ask-cluster.ts';
import type { NodeFacts } from '../../src/tools/status/node-facts.ts';
import { silent } from '../support/silent-log.ts';

const { network, timers, clock } = createNodeEnv({ log: silent });

const servers: Server[] = [];
const sockets: Socket[] = [];
after(() => {
  for (const socket of sockets) socket.destroy();
  for (const server of servers) server.close();
});

/** A server that answers each command with what `reply` returns for its first word; its port. */
async function answering(reply: (word: string) => string | undefined): Promise<number> {
  const server = createServer((socket) => {
    sockets.push(socket);
    socket.on('error', () => undefined);
    socket.on('data', (data) => {
      const [, word = ''] = /^\*\d+\r\n\$\d+\r\n(\S+)\r\n/.exec(data.toString()) ?? [];
      const text = reply(word);
      if (text !== undefined) socket.write(text);
    });
  });
  servers.push(server);
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const address = server.address();
  assert.ok(typeof address === 'object' && address !== null);
  return address.port;
}

const bulk = (text: string): string => `$${Buffer.byteLength(text)}\r\n${text}\r\n`;
const list = (items: readonly string[]): string => `*${items.length}\r\n${items.join('')}`;

/** A node with this id, and one slow command. */
function nodeAnswers(id: string): (word: string) => string {
  const entry = [':1\r\n', `:${Math.floor(clock.wallMs() / 1000)}\r\n`, ':5000000\r\n', list([bulk('EVAL')])];
  const slow = list([list([...entry, bulk('10.0.0.9:5'), bulk('')])]);
  return (word) => (word === 'INFO' ? bulk(`node_id:${id}\r\n`) : word === 'SLOWLOG' ? slow : '*0\r\n');
}

/** Deadlines pass when the test says so. */
class Deadlines implements Timers {
  private readonly pending = new Set<() => void>();
  readonly every = timers.every.bind(timers);
  readonly atTickEnd = timers.atTickEnd.bind(timers);

  after(_delayMs: number, callback: () => void): { cancel(): void } {
    this.pending.add(callback);
    return { cancel: () => this.pending.delete(callback) };
  }

  /** Once only `count` are left, they pass. */
  async pass(count: number, isReady: () => boolean): Promise<void> {
    while (this.pending.size !== count || !isReady()) await setImmediate();
    for (const callback of this.pending) callback();
  }
}

void test('members that count as dead are told apart: busy, silent, replaced, gone', { timeout: 20_000 }, async () => {
  let isAsked = false;
  const ports = {
    busy: await answering(nodeAnswers('busy')),
    script: await answering(() => '-BUSY running a script\r\n'),
    silent: await answering(() => {
      isAsked = true;
      return undefined;
    }),
    replaced: await answering(nodeAnswers('new')),
    gone: await answering(() => undefined),
  };
  await new Promise((resolve) => servers.at(-1)?.close(resolve));
  const members = Object.entries(ports).map(([id, port]) => {
    const fields = { id, address: `127.0.0.1:${port}`, status: 'dead', reachable: '0' };
    return list(Object.entries(fields).flat().map(bulk));
  });
  const first = await answering((word) => (word === 'KV.MEMBERS' ? list(members) : bulk('cluster_id:x\r\n')));
  const deadlines = new Deadlines();
  const asking = askCluster(
    { network, timers: deadlines, clock },
    { host: '127.0.0.1', port: first },
    { user: '', password: '' },
  );
  await deadlines.pass(1, () => isAsked);
  const { nodes } = await asking;
  const told = ({ member, contact, failure, slowCommands }: NodeFacts): unknown[] => [
    member?.id,
    contact,
    failure,
    slowCommands.map(({ ms }) => ms),
  ];
  assert.deepEqual(nodes.map(told), [
    ['busy', 'answers', undefined, [5_000]],
    ['script', 'refuses', 'BUSY running a script', []],
    ['silent', 'silent', 'it is dead', []],
    ['replaced', 'replaced', 'it is dead', []],
    ['gone', 'absent', 'it is dead', []],
  ]);
});
