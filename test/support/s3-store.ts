/** The part of S3 that backups use, for one bucket in memory. It checks no signatures, and demands checksums as under Object Lock. */

import { createHash } from 'node:crypto';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';

export class S3Store {
  readonly objects = new Map<string, Buffer>();
  /** What the next requests get instead of an answer. */
  readonly trouble: ((response: ServerResponse) => void)[] = [];
  readonly seen: { readonly method: string; readonly headers: IncomingMessage['headers'] }[] = [];
  private readonly pageSize: number;

  readonly server = createServer((request, response) => {
    const chunks: Buffer[] = [];
    request.on('data', (chunk: Buffer) => chunks.push(chunk));
    request.on('end', () => {
      this.seen.push({ method: request.method ?? '', headers: request.headers });
      const fail = this.trouble.shift();
      if (fail === undefined) this.answer(request, Buffer.concat(chunks), response);
      else fail(response);
    });
  });

  /** `pageSize` is the number of entries in one answer to a list. */
  constructor(pageSize = 1_000) {
    this.pageSize = pageSize;
  }

  /** Returns the environment with which a tool reaches the store. */
  async listen(host = '127.0.0.1'): Promise<Record<string, string>> {
    await new Promise<void>((resolve) => this.server.listen(0, host, resolve));
    const url = `http://${host}:${(this.server.address() as AddressInfo).port}/`;
    return {
      AWS_ACCESS_KEY_ID: 'me',
      AWS_SECRET_ACCESS_KEY: 'secret',
      AWS_ENDPOINT_URL: url,
      AWS_ENDPOINT_URL_S3: url,
    };
  }

  async close(): Promise<void> {
    this.server.closeAllConnections();
    await new Promise((resolve) => this.server.close(resolve));
  }

  private answer({ method, url = '', headers }: IncomingMessage, body: Buffer, response: ServerResponse): void {
    const { pathname, searchParams } = new URL(url, 'http://store');
    const key = decodeURIComponent(pathname).replace(/^\/[^/]*\/?/, '');
    const known = this.objects.get(key);
    const [, first, last = 0] = (/^bytes=(\d+)-(\d+)$/.exec(headers.range ?? '') ?? []).map(Number);
    if (key === '') response.end(this.listed(searchParams));
    else if (method === 'PUT') {
      const { 'if-match': tag, 'if-none-match': none, 'content-md5': checksum } = headers;
      if (checksum !== createHash('md5').update(body).digest('base64')) response.writeHead(400).end();
      else if (known === undefined && tag !== undefined) response.writeHead(404).end();
      else if (known !== undefined && (none === '*' || (tag ?? tagOf(known)) !== tagOf(known)))
        response.writeHead(412).end();
      else {
        this.objects.set(key, body);
        response.setHeader('etag', tagOf(body)).end();
      }
    } else if (method === 'DELETE') {
      this.objects.delete(key);
      response.writeHead(204).end();
    } else if (known === undefined)
      response.writeHead(404).end('<Error><Code>NoSuchKey</Code><Message>gone &amp; away</Message></Error>');
    else if (first === undefined) response.setHeader('etag', tagOf(known)).end(known);
    else response.writeHead(206).end(known.subarray(first, last + 1));
  }

  private listed(wanted: URLSearchParams): string {
    const from = Number(wanted.get('continuation-token') ?? 0);
    const end = from + this.pageSize;
    const keys = [...this.objects.keys()].filter((key) => key.startsWith(wanted.get('prefix') ?? '')).sort();
    const page = keys.slice(from, end).map((key) => {
      const text = key.replaceAll('&', '&amp;');
      return `<Contents><Key>${text}</Key><Size>${this.objects.get(key)?.length}</Size></Contents>`;
    });
    const rest = keys.length > end ? `<NextContinuationToken>${end}</NextContinuationToken>` : '';
    return `<ListBucketResult><IsTruncated>${keys.length > end}</IsTruncated>${rest}${page.join('')}</ListBucketResult>`;
  }
}

function tagOf(bytes: Buffer): string {
  return `"${createHash('md5').update(bytes).digest('hex')}"`;
}
