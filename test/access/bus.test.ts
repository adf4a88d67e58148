/** The bus is no way around the login of clients, and a node warns where it still is one. */

import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { call, machineFor, OK, SHARD_PORTS, untilSettled } from '../shards/support.ts';
import { freePort } from '../support/free-port.ts';
import { RawClient } from '../support/raw-client.ts';
import { kvorum } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';

const PASSWORD = ['--requirepass', 'word'];
const FOUNDER = ['--cluster-enabled', 'yes', ...PASSWORD];

async function nodeFor(context: TestContext, flags: readonly string[]): Promise<ServerProcess> {
  const node = await startKvorum({ flags });
  context.after(() => node.stop());
  return node;
}

const joining = ({ port }: ServerProcess): string[] => ['--join', `127.0.0.1:${port}`];

/** Returns a field of the reply to INFO or CLUSTER INFO. */
async function field({ port }: ServerProcess, name: string, ...command: readonly string[]): Promise<string> {
  const client = await RawClient.connect({ port });
  const [, reply] = await client.pipeline([['AUTH', 'word'], command]);
  await client.close();
  return new RegExp(`^${name}:(.*)`, 'm').exec(String(reply))?.[1] ?? '';
}

const exposureOf = (node: ServerProcess): Promise<string> => field(node, 'cluster_bus_exposure', 'INFO', 'cluster');

const untilMembers = (node: ServerProcess, count: number): Promise<void> =>
  until(`${count} members`, async () => (await field(node, 'cluster_known_nodes', 'CLUSTER', 'INFO')) === `${count}`);

const untilLogged = (node: ServerProcess, text: RegExp): Promise<void> =>
  until(`the log has ${text}`, async () => text.test(node.output));

async function statusOf({ port }: ServerProcess): Promise<string> {
  return (await kvorum('status', `127.0.0.1:${port}`, '--pass', 'word')).stdout;
}

test('a machine with a password accepts only its own shards', async (context) => {
  const machine = await machineFor(context, 2, { flags: PASSWORD });
  await untilMembers(machine, 2);
  for (const index of [0, 1]) {
    assert.match(JSON.stringify(await call(machine.port + SHARD_PORTS + index, 'GET', 'key')), /NOAUTH/);
    const stranger = await nodeFor(context, ['--join', `127.0.0.1:${machine.port + index}`]);
    await untilLogged(stranger, /accepts only its own shards/);
  }
  assert.equal(await field(machine, 'cluster_known_nodes', 'CLUSTER', 'INFO'), '2');
  assert.equal(await exposureOf(machine), 'none');
});

test('a machine closes its bus when its default user is restricted, unless another machine has joined', async (context) => {
  const directory = scratch();
  const machine = await machineFor(context, 2, { directory });
  assert.deepEqual(await call(machine.port, 'ACL', 'SETUSER', 'default', 'resetkeys', '~public:*'), OK);
  const other = await nodeFor(context, joining(machine));
  await untilLogged(other, /accepts only its own shards/);
  assert.deepEqual(await call(machine.port, 'ACL', 'SETUSER', 'default', 'allkeys'), OK);
  await untilSettled(machine, 3);
  await machine.stop();

  const restarted = await machineFor(context, 2, { directory, port: machine.port, flags: PASSWORD });
  await untilLogged(restarted, /any local process can join.*set cluster-secret/);
  await untilSettled(other, 3);
  assert.equal(await exposureOf(restarted), 'local-processes');
});

test('a cluster with a password and no secret starts, and warns', async (context) => {
  const open = await nodeFor(context, FOUNDER);
  await untilLogged(open, /any local process can join/);
  assert.match(await statusOf(open), /any local process can join[^]*cluster-secret/);
  const closed = await nodeFor(context, [...FOUNDER, '--cluster-secret', 'secret']);
  assert.doesNotMatch((await statusOf(closed)) + closed.output, /can join/);
});

const skip = spawnSync('openssl', ['version']).status === 0 ? false : 'install openssl';

test('certificates on the bus', { skip }, async (suite) => {
  const directory = scratch();
  const path = (name: string): string => join(directory, name);
  const openssl = (words: string): unknown =>
    execFileSync('openssl', words.split(' '), { cwd: directory, stdio: 'pipe' });
  const request = (name: string): string =>
    `req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key -subj /CN=${name}`;
  for (const name of ['ca', 'nodes-ca']) openssl(`${request(name)} -x509 -out ${name}.crt`);
  for (const [name, ca, extension] of [
    ['node', 'ca', 'extendedKeyUsage=serverAuth,clientAuth\nnsCertType=server,client'],
    ['client', 'ca', 'extendedKeyUsage=clientAuth'],
    ['old-client', 'ca', 'nsCertType=client'],
    ['own-node', 'nodes-ca', 'extendedKeyUsage=serverAuth,clientAuth'],
  ] as const) {
    writeFileSync(path('extensions'), extension);
    openssl(`${request(name)} -out request`);
    openssl(`x509 -req -in request -CA ${ca}.crt -CAkey ${ca}.key -set_serial 1 -extfile extensions -out ${name}.crt`);
  }
  const files = (prefix: string, name: string): string[] => [
    `--${prefix}-cert-file=${path(`${name}.crt`)}`,
    `--${prefix}-key-file=${path(`${name}.key`)}`,
  ];
  const as = (name: string): string[] => [
    '--tls-cluster=yes',
    `--tls-ca-cert-file=${path('ca.crt')}`,
    ...files('tls', name),
  ];
  const founder = async (context: TestContext, flags: readonly string[]): Promise<ServerProcess> =>
    nodeFor(context, [...FOUNDER, '--tls-port', String(await freePort()), ...flags]);

  await suite.test('one that is only for clients is refused, and the node warns of others', async (context) => {
    const first = await founder(context, as('node'));
    for (const name of ['client', 'old-client']) {
      await untilLogged(await nodeFor(context, [...joining(first), ...as(name)]), /certificate is only for clients/);
    }
    await nodeFor(context, [...joining(first), ...as('node')]);
    await untilMembers(first, 2);
    await untilLogged(first, /certificate may let it join.*tls-cluster-ca-cert-file/);
    assert.match(await statusOf(first), /certificate may let it join[^]*tls-cluster-ca-cert-file/);
  });

  await suite.test('nodes that all have tls-client-cert-file still join', async (context) => {
    const flags = [...as('node'), ...files('tls-client', 'client')];
    const first = await founder(context, flags);
    await nodeFor(context, [...joining(first), ...flags]);
    await untilMembers(first, 2);
  });

  await suite.test(
    "tls-cluster-ca-cert-file keeps out every certificate of the clients' authority",
    async (context) => {
      const authority = ['--tls-cluster-ca-cert-file', path('nodes-ca.crt')];
      const first = await founder(context, [...as('own-node'), ...authority]);
      await untilLogged(await nodeFor(context, [...joining(first), ...as('node'), ...authority]), /failed to connect/);
      await nodeFor(context, [...joining(first), ...as('own-node'), ...authority]);
      await untilMembers(first, 2);
      assert.equal(await exposureOf(first), 'none');
    },
  );
});
