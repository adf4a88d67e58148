/** A folder of a bucket in any store that speaks S3. It fulfils `Bucket` of tools/backup/. */

import { createHash, getFips } from 'node:crypto';
import { createReadStream, createWriteStream, openAsBlob } from 'node:fs';
import { pipeline } from 'node:stream/promises';
import { listingIn, NOT_IMPLEMENTED, Refused } from './replies.ts';
import { bytesOf, DEFAULT_PATIENCE, refusalIn, type Request, Requests } from './requests.ts';
import { type BucketSettings, objectUrl, settingsOf, type Variables } from './settings.ts';

const BAD_REQUEST = 400;
const NOT_FOUND = 404;
const PRECONDITION_FAILED = 412;

type HeaderValues = Readonly<Record<string, string>>;

/** An empty `folder` is the bucket itself. Rejects with an error for the operator. */
export async function bucketOf(
  variables: Variables,
  bucket: string,
  folder: string,
  patience = DEFAULT_PATIENCE,
): Promise<S3Bucket> {
  const settings = await settingsOf(variables, bucket);
  return new S3Bucket(settings, folder, new Requests(settings, patience));
}

export class S3Bucket {
  private readonly settings: BucketSettings;
  private readonly folder: string;
  private readonly requests: Requests;
  /** The conditional headers that this store refuses even when they hold. */
  private readonly unsupported = new Set<string>();

  constructor(settings: BucketSettings, folder: string, requests: Requests) {
    this.settings = settings;
    this.folder = folder;
    this.requests = requests;
  }

  async list(prefix: string): Promise<ReadonlyMap<string, number>> {
    const whole = this.keyOf(prefix);
    const found = new Map<string, number>();
    const tokens = new Set<string>();
    for (let token = ''; ;) {
      const url = objectUrl(this.settings, '');
      url.searchParams.set('list-type', '2');
      url.searchParams.set('prefix', whole);
      if (token !== '') url.searchParams.set('continuation-token', token);
      const page = await this.requests.send({ method: 'GET', url }, (body) => bytesOf(body).then(listingIn));
      for (const { key, bytes } of page.objects) found.set(key.slice(whole.length), bytes);
      if (!page.isTruncated) return found;
      // A partial listing would make retention delete tables that an unlisted backup still needs.
      token = page.nextToken;
      if (token === '' || tokens.has(token))
        throw this.requests.explained(new Error('the store truncated a listing and sent no new continuation token'));
      tokens.add(token);
    }
  }

  read(name: string): Promise<Uint8Array> {
    return this.requests.send(this.request('GET', name), bytesOf);
  }

  /** The tag is empty if the store sends no ETag. */
  async readTagged(name: string): Promise<{ readonly bytes: Buffer; readonly tag: string } | undefined> {
    try {
      return await this.requests.send(this.request('GET', name), taggedOf);
    } catch (error) {
      const refusal = refusalIn(error);
      if (refusal?.status === NOT_FOUND && refusal.code !== 'NoSuchBucket') return undefined;
      throw error;
    }
  }

  async write(name: string, bytes: Uint8Array): Promise<void> {
    await this.putBytes(name, bytes, {});
  }

  async writeIf(name: string, bytes: Uint8Array, tag: string | undefined): Promise<string | undefined> {
    const header = tag === undefined ? 'If-None-Match' : 'If-Match';
    if (tag === '' || this.unsupported.has(header)) return this.putBytes(name, bytes, {});
    try {
      return await this.putBytes(name, bytes, { [header]: tag ?? '*' });
    } catch (error) {
      const { status = 0 } = refusalIn(error) ?? {};
      if (status === NOT_FOUND && tag !== undefined) return undefined;
      if (![PRECONDITION_FAILED, NOT_IMPLEMENTED, BAD_REQUEST].includes(status)) throw error;
    }
    const found = await this.readTagged(name);
    // An attempt whose reply was lost makes the condition of the next one fail.
    if (found?.bytes.equals(bytes) === true) return found.tag;
    if (found?.tag !== tag) return undefined;
    const written = await this.putBytes(name, bytes, {});
    this.unsupported.add(header);
    return written;
  }

  async upload(name: string, path: string): Promise<void> {
    await this.put(name, await openAsBlob(path), await checksumsOf(createReadStream(path)));
  }

  async download(name: string, path: string, part?: { readonly start: number; readonly end: number }): Promise<void> {
    const headers = part === undefined ? {} : { Range: `bytes=${part.start}-${part.end - 1}` };
    await this.requests.send({ ...this.request('GET', name), headers }, async (body) => {
      // An attempt that was cut off has left a part.
      const file = createWriteStream(path, { flags: 'w' });
      await pipeline(body, file);
      if (part !== undefined && file.bytesWritten !== part.end - part.start)
        throw new Refused(
          `the store sent ${file.bytesWritten} bytes for a range of ${part.end - part.start} in ${name}`,
        );
    });
  }

  async remove(name: string): Promise<void> {
    await this.requests.send(this.request('DELETE', name), bytesOf).catch((error: unknown) => {
      // Some stores answer so when an attempt whose reply was lost has removed the object.
      if (refusalIn(error)?.code !== 'NoSuchKey') throw error;
    });
  }

  private async putBytes(name: string, bytes: Uint8Array, condition: HeaderValues): Promise<string> {
    return this.put(name, new Blob([bytes.slice()]), { ...(await checksumsOf([bytes])), ...condition });
  }

  private async put(name: string, body: Blob, headers: HeaderValues): Promise<string> {
    return (await this.requests.send({ ...this.request('PUT', name), body, headers }, taggedOf)).tag;
  }

  private request(method: Request['method'], name: string): Request {
    return { method, url: objectUrl(this.settings, this.keyOf(name)) };
  }

  private keyOf(name: string): string {
    return this.folder === '' ? name : `${this.folder}/${name}`;
  }
}

async function taggedOf(body: AsyncIterable<Uint8Array>, headers: Headers): Promise<{ bytes: Buffer; tag: string }> {
  return { bytes: await bytesOf(body), tag: headers.get('etag') ?? '' };
}

/**
 * With these, the store refuses a body that was changed on its way. Object Lock demands a checksum beside that of the
 * signature. Every store knows MD5, but Node.js lacks it in FIPS mode.
 */
async function checksumsOf(chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<HeaderValues> {
  const [header, algorithm] = getFips() === 1 ? ['X-Amz-Checksum-Sha256', 'sha256'] : ['Content-MD5', 'md5'];
  const [signed, checked] = [createHash('sha256'), createHash(algorithm)];
  for await (const chunk of chunks) {
    signed.update(chunk);
    checked.update(chunk);
  }
  return { 'X-Amz-Content-Sha256': signed.digest('hex'), [header]: checked.digest('base64') };
}
