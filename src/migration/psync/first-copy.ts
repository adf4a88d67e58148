/** Sends all keys as an RDB file. They are read at different moments; the stream that follows makes up for that. */

import { join, resolve } from 'node:path';
import type { Server } from '../../dispatch/server-state.ts';
import { RdbFileWriter } from '../../rdb/file-writer.ts';
import { FOOTER_BYTES, restoreFunctions } from '../../rdb/payload.ts';
import { rdbForm } from '../../rdb/value.ts';
import { bytesOf } from '../../util/bytes.ts';
import { type Abilities, formatIn } from './abilities.ts';
import type { FollowerKeys } from './follower-keys.ts';
import { CHUNK_BYTES, type Output } from './output.ts';
import { imageForm, type KeyImage } from './reads/key-image.ts';
import type { SourceReads, WantedKey } from './source-reads.ts';

const MARK_BYTES = 20;

export interface FirstCopyDeps {
  readonly server: Server;
  readonly reads: SourceReads;
  readonly keys: FollowerKeys;
  readonly output: Output;
  readonly abilities: Abilities;
  /** Called when all keys have been read. */
  readonly beforeEnd: () => Promise<void>;
}

/** Streams the file as it is made, between two equal marks. */
export async function sendUnsized(deps: FirstCopyDeps): Promise<void> {
  const { output } = deps;
  const mark = randomName(deps.server);
  await output.write(bytesOf(`$EOF:${mark}\r\n`));
  await writeFile(deps, (bytes) => output.write(bytes));
  await output.write(bytesOf(mark));
}

/** For a follower that needs the length first, the file is written to disk. */
export async function sendSized(deps: FirstCopyDeps): Promise<void> {
  const { server, output } = deps;
  const { disk } = server.env;
  const path = join(resolve(server.config.get('dir')), `psync-${randomName(server)}.rdb`);
  const file = disk.open(path, 'create');
  try {
    // Without a name, the file is freed even if the process is killed.
    disk.unlink(path);
    let size = 0;
    await writeFile(deps, async (bytes) => {
      await file.write(bytes, size);
      size += bytes.length;
      // Empty lines tell a follower that its source is alive.
      await output.write(bytesOf('\n'));
    });
    await output.write(bytesOf(`$${size}\r\n`));
    for (let at = 0; at < size; at += CHUNK_BYTES) {
      const chunk = new Uint8Array(CHUNK_BYTES);
      await output.write(chunk.subarray(0, await file.read(chunk, at)));
    }
  } finally {
    file.close();
  }
}

export function randomName({ env }: Server): string {
  return Buffer.from(env.random.bytes(MARK_BYTES)).toString('hex');
}

async function writeFile(
  { server, reads, keys, abilities, beforeEnd }: FirstCopyDeps,
  write: (bytes: Uint8Array) => Promise<void>,
): Promise<void> {
  const writer = new RdbFileWriter(formatIn(abilities), new Map());
  const flush = async (): Promise<void> => {
    if (writer.waiting > 0) await write(writer.take());
  };
  const addLong = async (body: Uint8Array): Promise<void> => {
    for (let at = 0; at < body.length; at += CHUNK_BYTES) {
      writer.out.raw(body.subarray(at, at + CHUNK_BYTES));
      await flush();
    }
  };
  const add = (wanted: WantedKey, image: KeyImage): Promise<void> | undefined => {
    keys.note(wanted, image);
    if (image.form === imageForm.ABSENT) return undefined;
    keys.copied++;
    const isString = image.form === imageForm.STRING;
    const form = isString ? rdbForm.STRING : (image.body[0] as number);
    const body = isString ? image.body : image.body.subarray(1, -FOOTER_BYTES);
    writer.beginRow(wanted.database, bytesOf(wanted.key), image.expiresAtMs, form);
    if (isString) writer.out.length(body.length);
    if (body.length > CHUNK_BYTES) return addLong(body);
    writer.out.raw(body);
    return undefined;
  };
  for (const code of restoreFunctions(await reads.functions())) writer.library(code);
  for (let database = 0; database < server.config.get('databases'); database++) {
    for await (const some of reads.keys(database)) await reads.eachImage(some, add, flush);
  }
  await beforeEnd();
  await write(writer.end());
}
