/** Encrypted files and the files of an archive. The latter are damaged at each layer, since anyone can compute their checksum. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { crc32c } from '@node-rs/crc32';
import { compressSync } from 'lz4-napi';
import { NodeDisk } from '../../src/env/disk.ts';
import { ArchiveFiles, SEGMENT, segmentName } from '../../src/tools/archive/archive-files.ts';
import { type Catalog, listNamesOf, newCatalog, prune, settingsNamesOf } from '../../src/tools/archive/catalog.ts';
import { BucketPlace } from '../../src/tools/backup/bucket-place.ts';
import { CHUNK_BYTES, seal, unseal } from '../../src/tools/backup/sealed-file.ts';
import { must } from '../../src/util/assert.ts';
import { utf8 } from '../../src/util/bytes.ts';
import { MemoryBucket } from '../sim/node/memory-bucket.ts';
import { Prng } from '../sim/prng.ts';
import { scratch } from '../support/scratch.ts';
import { fuzz } from './damage.ts';

const RUNS = 300;
const random = new Prng(1);

void test('a sealed file is refused unless it is unchanged', () => {
  const key = random.bytes(32);
  const samples = [0, 100, CHUNK_BYTES + 1].map((size) => seal('a/file', key, random.bytes(size), random));
  const parse = (bytes: Uint8Array): void => {
    unseal('a/file', [key], bytes);
    assert.ok(samples.some((sample) => Buffer.compare(sample, bytes) === 0));
  };
  return fuzz({ runs: RUNS, samples, parse, refusal: /^Error: a\/file (?:is|was|needs|fails) / });
});

const disk = new NodeDisk();
const bucket = new MemoryBucket().open(disk);
const files = new ArchiveFiles(new BucketPlace({ name: 's3://b', disk, bucket, directory: scratch() }), disk);

const track = { id: 1, node: 'a', address: 'b', position: undefined, sequence: 1, mark: undefined, clockCeiling: 0 };
const base = { cut: 1, wal: 1, sequence: 1, firstSegment: 1, list: 'list', bytes: 1, logBytes: 1 };
const catalog: Catalog = {
  ...newCatalog(1),
  writers: [{ name: 'w', firstSegment: 1 }],
  tracks: [{ ...track, logBytes: 1, endSegment: 2, bases: [base], spans: [{ from: 2, to: 9, settings: 's' }] }],
  windows: [{ from: 2, to: 9 }],
};

async function useCatalog(): Promise<unknown> {
  const read = must(await files.readCatalog(), 'there is a catalog');
  return [listNamesOf(read), settingsNamesOf(read), segmentName(read, 1), prune(read, 5)];
}

const KINDS = [
  { name: 'catalog/catalog', content: utf8(JSON.stringify(catalog)), read: useCatalog },
  {
    name: 'bases/list',
    content: utf8(JSON.stringify([{ file: 'f', bytes: 1, record: 'AAAA' }])),
    read: async () => (await files.readTables('list')).map(({ file, record }) => file.length + record.length),
  },
  {
    name: segmentName(catalog, 1),
    content: SEGMENT.encode([1, 2].map((cut) => ({ track: 1, wal: 1, cut, records: random.bytes(40) }))),
    read: () => files.segments(catalog, 1, 2).next(),
  },
];

function withHeader(name: string, packed: Uint8Array): Uint8Array {
  const header = Buffer.from('KVARCH\0\x01....', 'latin1');
  header.writeUInt32BE(crc32c(packed, crc32c(name)) >>> 0, 8);
  return Buffer.concat([header, packed]);
}

for (const { name, content, read } of KINDS) {
  const packed = compressSync(Buffer.from(content));
  const layers: Record<string, [sample: Uint8Array, write: (bytes: Uint8Array) => Promise<void>]> = {
    'as it is stored': [withHeader(name, packed), (bytes) => files.place.write(name, bytes)],
    'under its checksum': [packed, (bytes) => files.place.write(name, withHeader(name, bytes))],
    'before its compression': [content, (bytes) => files.write(name, bytes)],
  };
  const refusal = new RegExp(`the file ${name} of the archive (?:is damaged|was made by a newer release)`);
  for (const [layer, [sample, write]] of Object.entries(layers)) {
    const parse = (bytes: Uint8Array): Promise<unknown> => write(bytes).then<unknown>(read);
    void test(`${name}, ${layer}`, () => fuzz({ runs: RUNS, samples: [sample], parse, refusal }));
  }
}
