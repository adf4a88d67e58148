/**
 * A bucket of any store that speaks S3, by signed requests over HTTP. The library signs them and knows nothing else, so
 * credentials come from the caller, never from an address in the network. Fulfils `Bucket` of tools/backup/.
 */

import { messageOf } from './env.ts';
import { AwsV4Signer } from 'aws4fetch';
import { createHash } from 'node:crypto';
import { createReadStream, createWriteStream, openAsBlob } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';

/** Waits between the tries of a request. */
const RETRY_MS = [250, 500, 1_000, 2_000, 4_000, 8_000];

/** Error codes after which the same request may succeed, although their status is not 5xx. */
const TRANSIENT_CODES = new Set(['RequestTimeout', 'RequestTimeoutException', 'SlowDown', 'InternalError']);
/** Request Timeout, Conflict (a concurrent request on the same object) and Too Many Requests. */
const TRANSIENT_STATUSES = new Set([408, 409, 429]);

/** An error document is short, so only a body up to this size is examined for one. */
const MAX_ERROR_BYTES = 16 * 1024;

/** `path`: `https://host/bucket/key`. `virtual`: `https://bucket.host/key`. */
export type AddressingStyle = 'path' | 'virtual';

export interface BucketOptions {
  /** `https://host:port`. */
  readonly endpoint: string;
  readonly addressing: AddressingStyle;
  readonly region: string;
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken: string | undefined;
  readonly bucket: string;
  /** Folder in the bucket; empty: the bucket itself. */
  readonly folder: string;
}

/** A folder of a bucket, with what the usual variables of AWS say. Throws an error for the operator. */
export function bucketOf(
  environment: Readonly<Record<string, string | undefined>>,
  bucket: string,
  folder: string,
): S3Bucket {
  const get = (...names: readonly string[]): string | undefined =>
    names.map((name) => environment[name]).find((value) => value !== undefined && value !== '');
  const accessKeyId = get('AWS_ACCESS_KEY_ID');
  const secretAccessKey = get('AWS_SECRET_ACCESS_KEY');
  if (accessKeyId === undefined || secretAccessKey === undefined) {
    throw new Error('s3:// needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment');
  }
  const region = get('AWS_REGION', 'AWS_DEFAULT_REGION') ?? 'us-east-1';
  const custom = get('AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL');
  const endpoint = custom ?? `https://s3.${region}.amazonaws.com`;
  if (!/^https?:\/\//i.test(endpoint) || !URL.canParse(endpoint)) {
    throw new Error(`AWS_ENDPOINT_URL must be a URL such as https://host:port, not ${endpoint}`);
  }
  const addressing = addressingOf(get('AWS_S3_ADDRESSING_STYLE') ?? 'auto', bucket, custom === undefined);
  if (addressing === 'virtual' && /^[\d.]+$|^\[/.test(new URL(endpoint).hostname)) {
    throw new Error(`AWS_S3_ADDRESSING_STYLE=virtual needs an endpoint with a host name, not ${endpoint}`);
  }
  const sessionToken = get('AWS_SESSION_TOKEN');
  return new S3Bucket({ endpoint, addressing, region, accessKeyId, secretAccessKey, sessionToken, bucket, folder });
}

/** Amazon prefers virtual hosts, but its certificate does not cover a bucket name with dots. Most other stores expect paths. */
function addressingOf(style: string, bucket: string, isAmazon: boolean): AddressingStyle {
  if (style === 'path' || style === 'virtual') return style;
  if (style !== 'auto') throw new Error(`AWS_S3_ADDRESSING_STYLE must be auto, path or virtual, not ${style}`);
  return isAmazon && /^[a-z\d][a-z\d-]{1,61}[a-z\d]$/.test(bucket) ? 'virtual' : 'path';
}

/** The URL of an object; with an empty key, that of the bucket. */
function objectUrl(options: Pick<BucketOptions, 'endpoint' | 'addressing' | 'bucket'>, key: string): URL {
  const { endpoint, addressing, bucket } = options;
  const segments = addressing === 'path' ? [bucket, ...key.split('/')] : key.split('/');
  const url = new URL(`${endpoint.replace(/\/+$/, '')}/${segments.map(encodeURIComponent).join('/')}`);
  if (addressing === 'virtual') url.hostname = `${bucket}.${url.hostname}`;
  return url;
}

interface Request {
  readonly method: 'GET' | 'PUT' | 'DELETE';
  readonly url: URL;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Blob;
  /** SHA-256 of the body, so that the store refuses one that was changed on its way. */
  readonly sha256?: string;
}

/** The store has refused a request, and will again. */
class Refused extends Error {}

export class S3Bucket {
  private readonly options: BucketOptions;

  constructor(options: BucketOptions) {
    this.options = options;
  }

  async list(prefix: string): Promise<ReadonlyMap<string, number>> {
    const whole = this.keyOf(prefix);
    const found = new Map<string, number>();
    const tokens = new Set<string>();
    for (let token = ''; ;) {
      const url = this.urlOf('');
      url.searchParams.set('list-type', '2');
      url.searchParams.set('prefix', whole);
      if (token !== '') url.searchParams.set('continuation-token', token);
      const text = await this.send({ method: 'GET', url }, listingOf);
      for (const [, entry = ''] of text.matchAll(/<Contents>(.*?)<\/Contents>/gs)) {
        found.set(textIn(entry, 'Key').slice(whole.length), Number(textIn(entry, 'Size')));
      }
      if (textIn(text, 'IsTruncated') !== 'true') return found;
      // A partial listing would make retention delete tables that an unlisted backup still needs.
      token = textIn(text, 'NextContinuationToken');
      if (token === '' || tokens.has(token)) {
        throw this.explained(new Error('the store truncated a listing and sent no new continuation token'));
      }
      tokens.add(token);
    }
  }

  read(name: string): Promise<Uint8Array> {
    return this.send(this.get(name), bodyOf);
  }

  async write(name: string, bytes: Uint8Array): Promise<void> {
    const sha256 = createHash('sha256').update(bytes).digest('hex');
    await this.put(name, new Blob([bytes.slice()]), sha256);
  }

  async upload(name: string, path: string): Promise<void> {
    const hash = createHash('sha256');
    await pipeline(createReadStream(path), hash);
    await this.put(name, await openAsBlob(path), hash.digest('hex'));
  }

  async download(name: string, path: string, part?: { readonly start: number; readonly end: number }): Promise<void> {
    const headers = part === undefined ? {} : { Range: `bytes=${part.start}-${part.end - 1}` };
    await this.send({ ...this.get(name), headers }, async (response) => {
      const { body } = response;
      // A try that was cut off has left a part.
      const file = createWriteStream(path, { flags: 'w' });
      await pipeline(body === null ? Readable.from([]) : Readable.fromWeb(body), file);
      if (file.bytesWritten <= MAX_ERROR_BYTES) throwIfErrorDocument(response, await readFile(path));
      if (part !== undefined && file.bytesWritten !== part.end - part.start)
        throw new Refused(
          `the store sent ${file.bytesWritten} bytes for a range of ${part.end - part.start} in ${name}`,
        );
    });
  }

  async remove(name: string): Promise<void> {
    await this.send({ method: 'DELETE', url: this.urlOf(this.keyOf(name)) }, bodyOf);
  }

  private get(name: string): Request {
    return { method: 'GET', url: this.urlOf(this.keyOf(name)) };
  }

  private async put(name: string, body: Blob, sha256: string): Promise<void> {
    await this.send({ method: 'PUT', url: this.urlOf(this.keyOf(name)), body, sha256 }, bodyOf);
  }

  private keyOf(name: string): string {
    const { folder } = this.options;
    return folder === '' ? name : `${folder}/${name}`;
  }

  private urlOf(key: string): URL {
    return objectUrl(this.options, key);
  }

  /** `take` reads the response; if that fails, the request is sent again. Rejects with an error for the operator. */
  private async send<T>(request: Request, take: (response: Response) => Promise<T>): Promise<T> {
    for (let tries = 0; ; tries++) {
      try {
        const response = await this.sendOnce(request);
        return await take(response);
      } catch (error) {
        const waitMs = RETRY_MS[tries];
        if (error instanceof Refused || waitMs === undefined) throw this.explained(error);
        await new Promise((resolve) => setTimeout(resolve, waitMs));
      }
    }
  }

  private async sendOnce({ method, url, body, sha256, headers }: Request): Promise<Response> {
    const { accessKeyId, secretAccessKey, sessionToken, region } = this.options;
    const signed = await new AwsV4Signer({
      method,
      url: url.toString(),
      headers: { ...headers, 'X-Amz-Content-Sha256': sha256 ?? 'UNSIGNED-PAYLOAD' },
      accessKeyId,
      secretAccessKey,
      ...(sessionToken === undefined ? {} : { sessionToken }),
      region,
      service: 's3',
    }).sign();
    const response = await fetch(signed.url, {
      method,
      headers: signed.headers,
      // The signature is valid for this host and region only.
      redirect: 'manual',
      ...(body === undefined ? {} : { body }),
    });
    if (response.ok) return response;
    const text = await response.text();
    const actual = response.headers.get('x-amz-bucket-region') ?? textIn(text, 'Region');
    if (actual !== '' && actual !== region && response.status < 500) {
      throw new Refused(`the bucket is in region ${actual}, not ${region}: set AWS_REGION=${actual}`);
    }
    throw failureOf(response, text);
  }

  private explained(error: unknown): Error {
    const { endpoint, bucket } = this.options;
    const cause = error instanceof Error && error.cause instanceof Error ? error.cause.message : undefined;
    const what = messageOf(error);
    return new Error(`bucket ${bucket} at ${endpoint}: ${cause === undefined ? what : `${what}: ${cause}`}`, {
      cause: error,
    });
  }
}

/** The error that the store reports. It is a `Refused` unless the same request may succeed later. */
function failureOf({ status, statusText, headers }: Response, text: string): Error {
  const code = textIn(text, 'Code');
  const what = textIn(text, 'Message') || code || statusText || `status ${status}`;
  if (status >= 500 || TRANSIENT_STATUSES.has(status) || TRANSIENT_CODES.has(code)) return new Error(what);
  const elsewhere = textIn(text, 'Endpoint') || headers.get('location');
  if (status < 300 || status >= 400 || elsewhere === null) return new Refused(what);
  const region = /\bs3[.-]([a-z]{2}(?:-[a-z]+)+-\d+)\./.exec(elsewhere)?.[1];
  const advice = region === undefined ? 'check AWS_REGION and AWS_ENDPOINT_URL' : `set AWS_REGION=${region}`;
  return new Refused(`the store redirects to ${elsewhere}: ${advice}`);
}

/** S3 may send status 200 before it knows the outcome, and then report a failure in the body. */
function throwIfErrorDocument(response: Response, body: Uint8Array): void {
  if (body.length > MAX_ERROR_BYTES) return;
  const text = new TextDecoder().decode(body);
  if (/^\s*(?:<\?xml[^>]*>\s*)?<Error[\s>]/.test(text)) throw failureOf(response, text);
}

async function bodyOf(response: Response): Promise<Uint8Array> {
  const body = new Uint8Array(await response.arrayBuffer());
  throwIfErrorDocument(response, body);
  return body;
}

/** Rejects for anything but a whole listing, such as the page of a proxy, which would look like an empty bucket. */
async function listingOf(response: Response): Promise<string> {
  const text = new TextDecoder().decode(await bodyOf(response));
  if (!text.includes('<ListBucketResult')) throw new Refused('the reply is not an S3 listing');
  if (!/<\/ListBucketResult>|<ListBucketResult[^>]*\/>/.test(text)) throw new Error('a listing is truncated');
  return text;
}

const entities: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" };

/** The text of the first element of this name; empty: there is none. */
function textIn(xml: string, name: string): string {
  const text = new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml)?.[1] ?? '';
  return text.replaceAll(/&(?:#x([\da-f]+)|#(\d+)|(\w+));/gi, (all, hex?: string, code?: string, word?: string) => {
    if (word !== undefined) return entities[word] ?? all;
    return String.fromCodePoint(hex === undefined ? Number(code) : Number.parseInt(hex, 16));
  });
}
