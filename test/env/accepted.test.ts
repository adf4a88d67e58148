/** The contract of an accepted `Connection`, with and without I/O threads, over TCP, TLS and a socket file. */

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectTls, TLSSocket } from 'node:tls';
import type { Connection, ConnectionEvents, Listener, Network } from '../../src/env/env.ts';
import { NodeNetwork } from '../../src/env/network.ts';
import { startThreadPool } from '../support/io-threads.ts';
import { overwriteLoans } from '../support/overwritten-loans.ts';
import { scratch } from '../support/scratch.ts';
import { silent } from '../support/silent-log.ts';
import { stranger, trusted } from '../support/tls-identity.ts';
import { until } from '../support/until.ts';

const MIB = 2 ** 20;
const HOST = '127.0.0.1';

/** More than the operating system buffers for a connection. */
const FLOOD = randomBytes(24 * MIB);

/** Long enough for bytes to arrive that should not. */
const QUIET_MS = 100;

overwriteLoans();
const pool = await startThreadPool(2);
const directory = scratch();

/** The server's side of a connection, which records its events. */
class Accepted implements ConnectionEvents {
  readonly connection: Connection;
  readonly events: string[] = [];
  readonly input: Buffer[] = [];
  inputBytes = 0;
  pauseAtBytes = Infinity;

  constructor(connection: Connection) {
    this.connection = connection;
  }

  onData(bytes: Uint8Array, end: number): void {
    this.input.push(Buffer.from(bytes.subarray(0, end)));
    this.inputBytes += end;
    if (this.inputBytes >= this.pauseAtBytes) this.connection.pause();
  }

  onDrain(): void {
    this.events.push('drain');
  }

  onEnd(): void {
    this.events.push('end');
  }

  onClose(): void {
    this.events.push('close');
  }

  has(event: string): Promise<void> {
    return until(`there is the event ${event}`, () => this.events.includes(event));
  }
}

type Kind = 'TCP' | 'TLS' | 'a socket file';

class Place {
  readonly accepted: Accepted[] = [];
  readonly path = join(directory, randomBytes(4).toString('hex'));
  private readonly context: TestContext;
  private readonly kind: Kind;
  listener!: Listener;

  constructor(context: TestContext, kind: Kind) {
    this.context = context;
    this.kind = kind;
  }

  async listen(network: Pick<Network, 'listen'>): Promise<this> {
    this.listener = await network.listen({
      host: HOST,
      port: 0,
      backlog: 64,
      ...(this.kind === 'TLS' ? { tls: trusted } : {}),
      ...(this.kind === 'a socket file' ? { file: { path: this.path, rights: 0 } } : {}),
      onConnection: (connection) => this.accepted[this.accepted.push(new Accepted(connection)) - 1] as Accepted,
    });
    this.context.after(async () => {
      for (const { connection } of this.accepted) connection.destroy();
      await this.listener.close();
    });
    return this;
  }

  dial(tls: object = trusted): Socket {
    const to = this.kind === 'a socket file' ? { path: this.path } : { host: HOST, port: this.listener.port };
    const socket = this.kind === 'TLS' ? connectTls({ ...to, ...tls, rejectUnauthorized: false }) : connect(to);
    this.context.after(() => socket.destroy());
    return socket.on('error', () => {});
  }

  async pair(tls?: object): Promise<[client: Socket, server: Accepted]> {
    const index = this.accepted.length;
    const client = this.dial(tls);
    await until('it is accepted', () => this.accepted.length > index);
    return [client, this.accepted[index] as Accepted];
  }
}

async function readToEnd(socket: Socket): Promise<Buffer> {
  const chunks: Buffer[] = [];
  await once(
    socket.on('data', (chunk: Buffer) => chunks.push(chunk)),
    'end',
  );
  return Buffer.concat(chunks);
}

/** Writes pieces of the flood from one reused buffer, until the connection takes no more. Returns their total. */
async function writeUntilFull({ connection }: Accepted): Promise<number> {
  const piece = Buffer.alloc(50_000);
  for (let at = 0; ; at += piece.length) {
    assert.equal(FLOOD.copy(piece, 0, at), piece.length, 'a client that does not read must stop the writer');
    if (!connection.write(piece)) return at + piece.length;
    await new Promise(setImmediate);
  }
}

for (const [where, network] of [
  ['on the main thread', new NodeNetwork(silent)],
  ['on I/O threads', pool],
] as const) {
  for (const kind of ['TCP', 'TLS', 'a socket file'] as const) {
    const each = (name: string, run: (place: Place) => Promise<void>): void =>
      void test(`${where}, over ${kind}: ${name}`, async (context) =>
        run(await new Place(context, kind).listen(network)));

    each('a client that has closed its sending side still gets a reply', async (place) => {
      const [client, server] = await place.pair();
      const { peer, local, certificate } = server.connection;
      const file = `${place.path}:0`;
      const addresses = [`${HOST}:${client.localPort}`, `${HOST}:${place.listener.port}`];
      assert.deepEqual([peer, local], kind === 'a socket file' ? [file, file] : addresses);
      assert.equal(certificate?.CN, kind === 'TLS' ? 'node' : undefined);
      client.end('ping');
      await server.has('end');
      server.connection.write(Buffer.from('pong, and no more'), 4);
      server.connection.end();
      assert.deepEqual([Buffer.concat(server.input), await readToEnd(client)].map(String), ['ping', 'pong']);
      await server.has('close');
    });

    each('a paused connection holds its client back, and loses nothing', async (place) => {
      const [client, server] = await place.pair();
      server.connection.pause();
      client.end(FLOOD);
      await sleep(QUIET_MS);
      assert.ok(server.inputBytes <= 128 * 1024, `${server.inputBytes} bytes have arrived`);
      // Input that flows is read further ahead, but a paused session must stay within the lowest query buffer limit.
      server.pauseAtBytes = 8 * MIB;
      server.connection.resume();
      await until('it has paused again', () => server.inputBytes >= 8 * MIB);
      await sleep(QUIET_MS);
      assert.ok(server.inputBytes <= 8.75 * MIB, `${server.inputBytes} bytes have arrived`);
      server.pauseAtBytes = Infinity;
      server.connection.resume();
      await server.has('end');
      assert.ok(Buffer.concat(server.input).equals(FLOOD));
    });

    each('a client that does not read holds the writer back, and gets everything before the end', async (place) => {
      const [client, server] = await place.pair();
      const written = await writeUntilFull(server);
      assert.equal(server.connection.write(FLOOD.subarray(written)), false);
      await sleep(QUIET_MS);
      assert.ok(server.connection.unsentBytes > FLOOD.length / 2);
      const all = readToEnd(client);
      await until('all is sent', () => server.events.includes('drain') && server.connection.unsentBytes === 0);
      server.connection.write(FLOOD);
      server.connection.end();
      assert.ok((await all).equals(Buffer.concat([FLOOD, FLOOD])));
    });

    each('output that is added while earlier output drains is sent before the end', async (place) => {
      const [client, server] = await place.pair();
      const part = FLOOD.subarray(0, 8 * MIB);
      server.connection.write(part);
      server.connection.write(part);
      const all = readToEnd(client);
      const addLast = (): void => {
        if (client.bytesRead <= part.length) return;
        client.off('data', addLast);
        server.connection.write(part);
        server.connection.end();
      };
      client.on('data', addLast);
      assert.ok((await all).equals(Buffer.concat([part, part, part])));
    });

    each('either side can cut the connection off, also after the listener has closed', async (place) => {
      const [leaving, left] = await place.pair();
      const [killed, killer] = await place.pair();
      await place.listener.close();
      await writeUntilFull(left);
      leaving.destroy();
      killer.connection.destroy();
      await Promise.all([left.has('close'), once(killed.resume(), 'close')]);
      assert.deepEqual(killer.events, ['close']);
    });
  }

  test(`${where}: clients that are gone before they are served leave nothing behind`, async (context) => {
    const descriptors = (): number => readdirSync('/proc/self/fd').length;
    const places = [await new Place(context, 'TCP').listen(network), await new Place(context, 'TLS').listen(network)];
    const before = descriptors();
    for (const { listener } of places) {
      const clients = Array.from({ length: 30 }, () => connect(listener.port, HOST));
      await Promise.all(clients.map((client) => once(client, 'connect').then(() => client.resetAndDestroy())));
    }
    // A listener accepts in order, so the others have been accepted once these are.
    for (const place of places) {
      const client = place.dial().end('last');
      const isLast = ({ input }: Accepted): boolean => String(Buffer.concat(input)) === 'last';
      await until('it is served', () => place.accepted.some(isLast));
      for (const { connection } of place.accepted) connection.end();
      await once(client.resume(), 'close');
    }
    await until('all descriptors are closed', () => descriptors() <= before, 5_000);
  });

  test(`${where}: a stranger is refused, sessions resume, and a new certificate applies`, async (context) => {
    const place = await new Place(context, 'TLS').listen(network);
    const [session] = (await once(place.dial(), 'session')) as [Buffer];
    await new Promise((resolve) => place.dial(stranger).resume().on('close', resolve));
    await until('the first is accepted', () => place.accepted.length === 1);
    const shown = async (tls?: object): Promise<TLSSocket> => {
      const [client] = await place.pair(tls);
      assert.ok(client instanceof TLSSocket);
      return client;
    };
    // Each thread gets one of these.
    for (let i = 0; i < pool.count; i++) assert.ok((await shown({ ...trusted, session })).isSessionReused());
    const before = (await shown()).getPeerCertificate().fingerprint256;
    assert.throws(() => place.listener.renewTls?.({ ...trusted, key: stranger.key }), /does not match/);
    place.listener.renewTls?.(stranger);
    for (let i = 0; i < pool.count; i++) assert.notEqual((await shown()).getPeerCertificate().fingerprint256, before);
    assert.equal(place.accepted.length, 2 + 2 * pool.count);
  });
}

test('output that a thread has accepted still arrives if its connection is ended and then given up', async (context) => {
  const [client, server] = await (await new Place(context, 'a socket file').listen(pool)).pair();
  const output = FLOOD.subarray(0, MIB);
  assert.ok(server.connection.write(output));
  await until('the socket is blocked', () => server.connection.unsentBytes > 0);
  server.connection.end();
  server.connection.destroy();
  await pool.flush();
  assert.ok((await readToEnd(client)).equals(output));
});

test('threads hold little for each of many clients that do not read, and serve them all later', async (context) => {
  const place = await new Place(context, 'a socket file').listen(pool);
  const clients = Array.from({ length: 60 }, () => place.dial());
  await until('all are accepted', () => place.accepted.length === clients.length);
  const output = FLOOD.subarray(0, 2 * MIB);
  const residentBefore = process.memoryUsage.rss();
  for (const { connection } of place.accepted) {
    assert.equal(connection.write(output), false);
    connection.end();
  }
  await sleep(3 * QUIET_MS);
  const grownBytes = process.memoryUsage.rss() - residentBefore;
  assert.ok(grownBytes < 32 * MIB, `the process has grown by ${grownBytes} bytes`);
  for (const client of clients) assert.ok((await readToEnd(client)).equals(output));
});

test(
  'input from a thread is overwritten when its loan ends',
  { skip: process.env['KVORUM_TEST_OVERWRITE_LOANS'] === '0' },
  async (context) => {
    const [client, server] = await (await new Place(context, 'TCP').listen(pool)).pair();
    let kept: Uint8Array | undefined;
    server.onData = (bytes, end) => (kept = bytes.subarray(0, end));
    client.write('ab');
    await until('it has arrived', () => kept !== undefined);
    assert.deepEqual(kept, Buffer.alloc(2, 0xdd));
  },
);
