/**
 * Every case of `cases/` against a real redis-server and against Kvorum, in RESP2 and in RESP3. With
 * KVORUM_COMPAT_SELF=1 the subject is a second redis-server: what differs then is a fault of the case.
 * With KVORUM_TEST_NODES=3 it is a cluster of three nodes, and with KVORUM_LEASED_NODES=3 one under a lease.
 * With KVORUM_EMULATING_NODES=3 the nodes run with `emulate-standalone`. KVORUM_COMPAT_FILES=A,B runs only these files,
 * and KVORUM_COMPAT_PROTOCOL=2 only RESP2.
 */

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';

import { readCores } from '../src/env/cores.ts';
import { needs } from '../test/support/programs.ts';
import { RawClient } from '../test/support/raw-client.ts';
import { IO_THREADS } from '../test/support/server-process.ts';
import type { Case } from './harness/case-file.ts';
import { loadCases } from './harness/load-cases.ts';
import { describe as explain, Reset, runCase } from './harness/run-case.ts';
import { type Servers, startServers } from './harness/servers.ts';
import { LeasedReset, needsRegisters } from './harness/leased-reset.ts';

const SELF = process.env['KVORUM_COMPAT_SELF'] === '1';
const LEASED_NODES = process.env['KVORUM_LEASED_NODES'];
const EMULATING_NODES = process.env['KVORUM_EMULATING_NODES'];
const FILES = process.env['KVORUM_COMPAT_FILES']?.split(',') ?? [undefined];
const PROTOCOL = process.env['KVORUM_COMPAT_PROTOCOL'];
const PROTOCOLS = ([2, 3] as const).filter((protocol) => PROTOCOL === undefined || PROTOCOL === String(protocol));
const NODES = Number(LEASED_NODES ?? EMULATING_NODES ?? process.env['KVORUM_TEST_NODES'] ?? 1);

function runsNow(entry: Case, protocol: 2 | 3): boolean {
  if (NODES > 1 && entry.apart !== undefined) return false;
  if (LEASED_NODES !== undefined && needsRegisters(entry)) return false;
  if (EMULATING_NODES !== undefined && (entry.oracle === 'cluster' || entry.needsOneNode)) return false;
  return entry.protocols.includes(protocol) && !(SELF && (entry.from !== undefined || entry.oracle === 'cluster'));
}

function casesOf(only: string | undefined): Map<string, Case[]> {
  const files = loadCases(only);
  assert.ok(files.size > 0, `there is no file of cases '${only}'`);
  return files;
}

describe('compatibility with redis-server', needs('redis-server 7.0'), () => {
  assert.ok(PROTOCOLS.length > 0, `there is no protocol '${PROTOCOL}'`);
  let servers: Servers;
  let reset: Reset;

  before(async () => {
    servers = await startServers(SELF ? 'self' : NODES, EMULATING_NODES !== undefined);
    reset = LEASED_NODES === undefined ? new Reset(servers.ports) : new LeasedReset(servers.ports);
  });

  after(async () => {
    reset?.close();
    await servers?.stop();
  });

  // A single core gets none.
  if (IO_THREADS > 1 && !SELF && readCores() >= 2)
    test('the subject has I/O threads', async () => {
      const client = await RawClient.connect({ port: servers.ports.subjects[0] as number });
      const info = String(await client.call('INFO', 'server'));
      await client.close();
      assert.match(info, /io_threads_active:1/);
    });

  for (const [file, cases] of FILES.flatMap((only) => [...casesOf(only)])) {
    for (const protocol of PROTOCOLS) {
      test(`${file}, RESP${protocol}`, async (context) => {
        for (const entry of cases.filter((candidate) => runsNow(candidate, protocol)))
          await context.test(entry.title, async () => {
            assert.deepEqual(await reset.missing(entry.needs), [], 'the server lacks these commands');
            const outcomes = await runCase(entry, protocol, servers.ports, reset);
            const different = outcomes.filter((outcome) => outcome.verdict === 'differs');
            assert.ok(outcomes.length > 0, 'a case without commands');
            assert.equal(different.map((outcome) => explain(outcome, file)).join('\n'), '');
          });
      });
    }
  }
});
