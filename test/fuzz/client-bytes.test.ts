/**
 * The binary arguments that clients hand back to a server: payloads, chunks of filters and cursors. Their checksums are made
 * right again. The server has a small heap, and an internal error in its log fails this file.
 */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { crc32 } from 'node:zlib';
import { FOOTER_BYTES, payloadOf } from '../../src/rdb/payload.ts';
import { SAMPLES } from '../copies/samples.ts';
import { startNodes } from '../support/cluster-process.ts';
import { infoCounter } from '../support/counters.ts';
import { long } from '../support/long-tests.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { fuzz } from './damage.ts';

const RUNS = 150;
const MAX_RESIDENT_BYTES = 2 ** 30;
const REFUSAL = /^Error: refused: (?!.*internal error)/;

/** What is done with a value that the server has taken. */
const USES = {
  BLOOM: 'BF.MADD k a b c; BF.EXISTS k z; BF.INFO k; BF.SCANDUMP k 1',
  CUCKOO: 'CF.INSERT k ITEMS a b c; CF.COUNT k a; CF.DEL k a; CF.COMPACT k; CF.SCANDUMP k 1',
  COUNT_MIN: 'CMS.INCRBY k a 1; CMS.QUERY k b; CMS.MERGE k 1 k',
  TOP_K: 'TOPK.ADD k a z; TOPK.LIST k WITHCOUNT',
  T_DIGEST: 'TDIGEST.ADD k 3; TDIGEST.QUANTILE k 0.5; TDIGEST.TRIMMED_MEAN k 0.1 0.9',
  TIME_SERIES: 'TS.RANGE k - +; TS.ADD k 125 1; TS.ADD k 99999 1; TS.DEL k 0 500; TS.INFO k DEBUG',
  VECTOR_SET: 'VSIM k ELE a; VEMB k a; VADD k REDUCE 2 VALUES 3 1 1 1 z M 8; VREM k a',
  ARRAY: 'ARGET k 1; ARINSERT k z; ARCOUNT k',
} as const satisfies Partial<Record<keyof typeof SAMPLES, string>>;

async function connected(nodes: number): Promise<[RawClient, () => Promise<void>]> {
  const cluster = await startNodes({ nodes, nodeFlags: ['--max-old-space-size=256'] });
  const { port } = cluster.node(0);
  return [await RawClient.connect({ port, bulk: 'buffer' }), () => cluster.destroy()];
}

const [single, stop] = await connected(1);
after(stop);

async function ask(words: readonly Word[], client = single): Promise<unknown> {
  const reply = await client.call(...words);
  if (reply instanceof RespError) throw new Error(`refused: ${reply.message}`);
  return reply;
}

async function run(lines: readonly string[], key: string): Promise<void> {
  for (const line of lines) await ask(line.replaceAll('%', key).split(' '));
}

async function use(type: keyof typeof USES): Promise<void> {
  await run(USES[type].split('; '), '');
  assert.ok(infoCounter(String(await ask(['INFO', 'memory'])), 'used_memory_rss') < MAX_RESIDENT_BYTES);
}

for (const type of Object.keys(USES) as (keyof typeof USES)[]) {
  void test(`RESTORE of ${type}`, async () => {
    const { create, grow } = SAMPLES[type];
    const compressed = [...create, ...grow].map((line) => line.replace('UNCOMPRESSED', 'COMPRESSED'));
    const dumps: Buffer[] = [];
    for (const lines of [create, compressed]) {
      await run(['FLUSHALL', ...lines], 'k');
      dumps.push((await ask(['DUMP', 'k'])) as Buffer);
    }
    const [first] = dumps as [Buffer];
    const version = first.readUInt16LE(first.length - FOOTER_BYTES);
    const parse = async (body: Uint8Array): Promise<void> => {
      await ask(['RESTORE', 'k', 0, payloadOf(first[0] as number, body, version), 'REPLACE']);
      await use(type);
    };
    await fuzz({ runs: RUNS, samples: dumps.map((dump) => dump.subarray(1, -FOOTER_BYTES)), parse, refusal: REFUSAL });
  });
}

for (const [family, type] of [
  ['BF', 'BLOOM'],
  ['CF', 'CUCKOO'],
] as const) {
  void test(`${family}.LOADCHUNK`, async () => {
    await run([...SAMPLES[type].create, ...SAMPLES[type].grow], family);
    const [first, header] = (await ask([`${family}.SCANDUMP`, family, 0])) as [number, Buffer];
    const [second, bits] = (await ask([`${family}.SCANDUMP`, family, first])) as [number, Buffer];
    const parse = async (bytes: Uint8Array): Promise<void> => {
      await ask(['DEL', 'k']);
      await ask([`${family}.LOADCHUNK`, 'k', first, bytes]);
      await single.call(`${family}.LOADCHUNK`, 'k', second, bits);
      await use(type);
    };
    await fuzz({ runs: RUNS, samples: [header], parse, refusal: REFUSAL });
  });
}

for (const nodes of [1, 3]) {
  void test(`a cursor of the change feed, on ${nodes}`, long(nodes === 1), async (t) => {
    const [client, end] = await connected(nodes);
    t.after(end);
    await ask(['KV.POLICY', 'SET', '', 'CHANGES'], client);
    const cursors = [await ask(['KV.CHANGES', 'START'], client), await ask(['KV.CHANGES', 'START', 'COPY'], client)];
    await ask(['SADD', 'large', ...Array.from({ length: 1_500 }, (_, i) => `m${i}`)], client);
    await ask(['MSET', 'a', 1, 'b', 2], client);
    const read = async (cursor: unknown): Promise<unknown> =>
      ((await ask(['KV.CHANGES', 'READ', String(cursor), 'COUNT', 2, 'VALUES'], client)) as unknown[])[1];
    for (let i = 0; i < 4; i++) cursors.push(await read(cursors[i]));
    const parse = (body: Uint8Array): Promise<unknown> => {
      const header = Buffer.alloc(5, 1);
      header.writeUInt32BE(crc32(body), 1);
      return read(Buffer.concat([header, body]).toString('base64url')).then(read);
    };
    const samples = cursors.map((cursor) => Buffer.from(String(cursor), 'base64url').subarray(5));
    await fuzz({ runs: RUNS, samples, parse, refusal: REFUSAL });
  });
}
