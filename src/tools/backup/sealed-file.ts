/**
 * The format of an encrypted file. Numbers are big-endian.
 *
 * ```
 * header   "KVSEAL" 0x00 0x01 | key id (8) | salt (32) | length of the content (8)
 * chunks   AES-256-GCM of 64 KiB of content | tag (16)        the last is shorter, and may have no content
 * ```
 *
 * Each file has its own key, HKDF-SHA-256(key, salt: the header, info: the file's name), and a chunk's nonce is its index.
 * So a chunk is valid only at its position, in a file of this name and length, and any range can be read alone.
 */

import { createCipheriv, createDecipheriv, hkdfSync } from 'node:crypto';
import type { Random } from '../../env/env.ts';
import type { FilePart } from './place.ts';

export const KEY_BYTES = 32;
export const HEADER_BYTES = 56;
export const CHUNK_BYTES = 64 * 1024;

const CIPHER = 'aes-256-gcm';
const MAGIC = Buffer.from('KVSEAL\0\x01', 'latin1');
const KEY_ID_AT = 8;
const SALT_AT = 16;
const LENGTH_AT = 48;
const TAG_BYTES = 16;
const NONCE_BYTES = 12;
const SEALED_CHUNK_BYTES = CHUNK_BYTES + TAG_BYTES;

/** Returns 16 hex digits that identify a key and reveal nothing of it. */
export function keyIdOf(key: Uint8Array): string {
  return Buffer.from(hkdfSync('sha256', key, '', 'kvorum key id', SALT_AT - KEY_ID_AT)).toString('hex');
}

/** Returns the id of the key that a file was encrypted with. Throws an error for the operator. */
export function keyIdIn(name: string, header: Uint8Array): string {
  if (header.length < HEADER_BYTES) throw new Error(`${name} is truncated`);
  if (!MAGIC.equals(header.subarray(0, MAGIC.length)))
    throw new Error(`${name} is not an encrypted file of this release: it was changed, or a newer release wrote it`);
  return Buffer.from(header.subarray(KEY_ID_AT, SALT_AT)).toString('hex');
}

/** Returns the length of the content of a file of this size, or -1 if no file has this size. */
export function contentBytesOf(fileBytes: number): number {
  const body = fileBytes - HEADER_BYTES;
  const last = (body % SEALED_CHUNK_BYTES) - TAG_BYTES;
  return last < 0 ? -1 : Math.floor(body / SEALED_CHUNK_BYTES) * CHUNK_BYTES + last;
}

/** Encrypts and decrypts the chunks of one file. Its methods throw errors for the operator. */
export class SealedFile {
  readonly header: Buffer;
  readonly contentBytes: number;
  readonly chunks: number;
  private readonly name: string;
  private readonly key: Uint8Array;

  private constructor(name: string, key: Uint8Array, header: Buffer) {
    this.name = name;
    this.header = header;
    this.key = new Uint8Array(hkdfSync('sha256', key, header, name, KEY_BYTES));
    this.contentBytes = Number(header.readBigUInt64BE(LENGTH_AT));
    this.chunks = Math.floor(this.contentBytes / CHUNK_BYTES) + 1;
  }

  static create(name: string, key: Uint8Array, contentBytes: number, random: Random): SealedFile {
    const id = Buffer.from(keyIdOf(key), 'hex');
    const header = Buffer.concat([MAGIC, id, random.bytes(LENGTH_AT - SALT_AT)], HEADER_BYTES);
    header.writeBigUInt64BE(BigInt(contentBytes), LENGTH_AT);
    return new SealedFile(name, key, header);
  }

  /** `start` holds the first bytes of the file. */
  static open(name: string, keys: readonly Uint8Array[], start: Uint8Array): SealedFile {
    const id = keyIdIn(name, start);
    const key = keys.findLast((each) => keyIdOf(each) === id);
    if (key === undefined)
      throw new Error(`${name} needs a key that the keyring lacks: it was changed, or it comes from another target`);
    return new SealedFile(name, key, Buffer.from(start.subarray(0, HEADER_BYTES)));
  }

  /** Returns where a chunk is in the content. */
  contentOf(chunk: number): FilePart {
    return { start: chunk * CHUNK_BYTES, end: Math.min(this.contentBytes, (chunk + 1) * CHUNK_BYTES) };
  }

  /** Returns where a chunk is in the file. */
  partOf(chunk: number): FilePart {
    const content = this.contentOf(chunk);
    const start = HEADER_BYTES + chunk * SEALED_CHUNK_BYTES;
    return { start, end: start + content.end - content.start + TAG_BYTES };
  }

  checkSize(fileBytes: number): void {
    const { end } = this.partOf(this.chunks - 1);
    if (fileBytes === end) return;
    const what = fileBytes < end ? 'is truncated' : 'was changed';
    throw new Error(`${this.name} ${what}: it has ${fileBytes} bytes, and its header says ${end}`);
  }

  /** Requires: no other content is ever encrypted as this chunk, since that would reuse a nonce. */
  encrypt(chunk: number, content: Uint8Array): Uint8Array {
    const cipher = createCipheriv(CIPHER, this.key, nonceOf(chunk));
    return Buffer.concat([cipher.update(content), cipher.final(), cipher.getAuthTag()]);
  }

  decrypt(chunk: number, sealed: Uint8Array): Uint8Array {
    const { start, end } = this.partOf(chunk);
    if (sealed.length < end - start) throw new Error(`${this.name} is truncated`);
    const decipher = createDecipheriv(CIPHER, this.key, nonceOf(chunk), { authTagLength: TAG_BYTES });
    decipher.setAuthTag(sealed.subarray(-TAG_BYTES));
    const content = decipher.update(sealed.subarray(0, -TAG_BYTES));
    try {
      decipher.final();
    } catch (error) {
      const why = 'it was changed, or replaced by another file';
      throw new Error(`${this.name} fails authentication in bytes ${start} to ${end - 1}: ${why}`, { cause: error });
    }
    return content;
  }
}

/** Encrypts a small file. */
export function seal(name: string, key: Uint8Array, content: Uint8Array, random: Random): Uint8Array {
  const file = SealedFile.create(name, key, content.length, random);
  const chunks = Array.from({ length: file.chunks }, (_, i) => file.encrypt(i, cut(content, file.contentOf(i))));
  return Buffer.concat([file.header, ...chunks]);
}

/** Decrypts a small file. Throws an error for the operator. */
export function unseal(name: string, keys: readonly Uint8Array[], bytes: Uint8Array): Uint8Array {
  const file = SealedFile.open(name, keys, bytes);
  file.checkSize(bytes.length);
  return Buffer.concat(Array.from({ length: file.chunks }, (_, i) => file.decrypt(i, cut(bytes, file.partOf(i)))));
}

function cut(bytes: Uint8Array, { start, end }: FilePart): Uint8Array {
  return bytes.subarray(start, end);
}

function nonceOf(chunk: number): Uint8Array {
  const nonce = Buffer.alloc(NONCE_BYTES);
  nonce.writeUInt32BE(chunk, NONCE_BYTES - 4);
  return nonce;
}
