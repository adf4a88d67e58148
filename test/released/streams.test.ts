/** Released nodes keep a stream intact that has used XADD IDMP and XNACK, which they do not know. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { startCluster } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { RawClient } from '../support/raw-client.ts';
import { startKvorum } from '../support/server-process.ts';
import { releasedMain } from './release.ts';

/** The releases that lack these commands. */
const RELEASES = ['967697f', 'f7e18b6'];

type Call = (line: string) => Promise<string>;

function callOf(client: RawClient): Call {
  const shown = (_: string, value: unknown): unknown => (typeof value === 'bigint' ? String(value) : value);
  return async (line) => JSON.stringify((await client.pipeline([line.split(' ')]))[0], shown);
}

async function withNode(
  directory: string,
  main: string | undefined,
  use: (call: Call) => Promise<void>,
): Promise<void> {
  const node = await startKvorum({ directory, main });
  try {
    const client = await RawClient.connect({ port: node.port });
    await use(callOf(client));
    await client.close();
  } finally {
    await node.stop();
  }
}

/** The first stream fits into its head, the second is stored in cells. */
const STREAMS = [
  ['small', 'v'],
  ['large', 'v'.repeat(2000)],
] as const;

for (const release of RELEASES) {
  test(
    `${release} opens and changes such a stream, and its state is still there afterwards`,
    needs('git history'),
    async () => {
      const directory = mkdtempSync(join(tmpdir(), 'kvorum-test-'));
      const ids = new Map<string, string>();
      try {
        await withNode(directory, undefined, async (call) => {
          for (const [key, value] of STREAMS) {
            for (let i = 1; i <= 4; i++) await call(`XADD ${key} ${i}-1 f ${value}`);
            await call(`XCFGSET ${key} IDMP-DURATION 3600`);
            ids.set(key, await call(`XADD ${key} IDMP p i * f v`));
            await call(`XGROUP CREATE ${key} g 0`);
            await call(`XREADGROUP GROUP g c COUNT 4 STREAMS ${key} >`);
            assert.equal(await call(`XNACK ${key} g FATAL IDS 4 4-1 3-1 2-1 1-1`), '4');
          }
        });
        await withNode(directory, releasedMain(release), async (call) => {
          for (const [key] of STREAMS) {
            assert.equal(await call(`XACK ${key} g 1-1`), '1');
            assert.equal(await call(`XCLAIM ${key} g old 60000 2-1`).then((reply) => reply.slice(0, 7)), '[["2-1"');
            for (const line of [
              `XINFO STREAM ${key} FULL`,
              `XPENDING ${key} g - + 9`,
              `DUMP ${key}`,
              `XADD ${key} * f v`,
            ]) {
              assert.doesNotMatch(await call(line), /ERR/, line);
            }
            assert.equal(await call(`COPY ${key} ${key}-copy`), '1');
          }
        });
        await withNode(directory, undefined, async (call) => {
          for (const [original] of STREAMS) {
            for (const key of [original, `${original}-copy`]) {
              assert.equal(await call(`XADD ${key} IDMP p i * f v`), ids.get(original));
              assert.equal(await call(`XPENDING ${key} g`), '[3,"2-1","4-1",[["old","1"]]]');
              assert.match(await call(`XPENDING ${key} g - + 1`), /9223372036854775807/);
              const claimed = await call(`XREADGROUP GROUP g c COUNT 2 CLAIM 3600000 STREAMS ${key} >`);
              assert.deepEqual(claimed.match(/\b\d-1\b/g), ['4-1', '3-1']);
            }
          }
        });
      } finally {
        rmSync(directory, { recursive: true, force: true });
      }
    },
  );
}

test(
  'in a mixed cluster a new command takes effect, or is refused with an error that is not UNCERTAIN',
  needs('git history'),
  async () => {
    const main = releasedMain(RELEASES.at(-1) as string);
    const cluster = await startCluster({ nodes: 3, each: (i) => (i === 0 ? { main } : {}) });
    const old = cluster.node(0);
    try {
      const clients = await Promise.all([old, cluster.node(1)].map(({ port }) => RawClient.connect({ port })));
      const [atOld, atNew] = clients.map(callOf) as [Call, Call];
      let refused = 0;
      const keys = Array.from({ length: 24 }, (_, i) => `s${i}`);
      for (const key of keys) {
        // A large stream is changed by its first replica, which may be the released node.
        await atOld(`XADD ${key} 1-1 f ${'v'.repeat(2000)}`);
        await atOld(`XGROUP CREATE ${key} g 0`);
        const released = await atNew(`XNACK ${key} g FAIL IDS 1 1-1 FORCE`);
        const added = [await atNew(`XADD ${key} IDMP p i * f v`), await atNew(`XADD ${key} IDMP p i * f v`)];
        if (released !== '1') {
          assert.match(released, /earlier release/);
          refused++;
        }
        assert.equal(await atOld(`XLEN ${key}`), added.every((reply) => reply.includes('ERR')) ? '1' : '2');
        assert.equal(await atOld(`XACK ${key} g 1-1`), released === '1' ? '1' : '0');
      }
      assert.ok(refused > 0 && refused < keys.length, `${refused} were refused`);
      assert.equal(await atNew('WAITAOF 1 2 300').then((reply) => reply === '[1,2]'), false);
      await Promise.all(clients.map((client) => client.close()));
    } finally {
      await cluster.stop();
    }
  },
);

test('a consumer that a release has written was active when it was seen', needs('git history'), async (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-test-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  await withNode(directory, undefined, async (call) => {
    await call('XADD s 1-1 f v');
    await call('XGROUP CREATE s g 0');
    for (const name of ['busy', 'unused']) await call(`XGROUP CREATECONSUMER s g ${name}`);
  });
  await withNode(directory, releasedMain('c29f7863'), async (call) => {
    await call('XREADGROUP GROUP g busy STREAMS s >');
    assert.match(await call('XINFO CONSUMERS s g'), /"busy","pending",1,.*"unused","pending",0,/);
  });
  await withNode(directory, undefined, async (call) => {
    await call('CONFIG SET reported-redis-version 7.2.0');
    assert.match(await call('XINFO CONSUMERS s g'), /"busy","pending",1,"idle",(\d+),"inactive",\1\].*"inactive",-1\]/);
  });
});
