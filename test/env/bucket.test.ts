/** Requests to a bucket, answered by a small store on this machine that fails as real ones do. */

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { bucketOf, type S3Bucket } from '../../src/env/s3/bucket.ts';
import { S3Store } from '../support/s3-store.ts';

const store = new S3Store(2);
const { objects, trouble, seen } = store;
const directory = mkdtempSync(join(tmpdir(), 'kvorum-bucket-'));
let bucket: S3Bucket;
let environment: Record<string, string>;

before(async () => {
  environment = { ...(await store.listen()), AWS_SESSION_TOKEN: 'for today' };
  bucket = await bucketOf(environment, 'things', 'a & b');
});

after(async () => {
  rmSync(directory, { recursive: true, force: true });
  await store.close();
});

void test('a part of an object is asked for as a range, and any other length is refused', async () => {
  const path = join(directory, 'part');
  trouble.push((response) => response.writeHead(206).end('cde'));
  await bucket.download('tables/a', path, { start: 2, end: 5 });
  assert.equal(seen.at(-1)?.headers.range, 'bytes=2-4');
  assert.equal(readFileSync(path, 'utf8'), 'cde');
  trouble.push((response) => response.end('abcdefg'));
  await assert.rejects(bucket.download('tables/a', path, { start: 2, end: 5 }), /sent 7 bytes for a range of 3/);
});

void test('what is written can be listed, read and removed', async () => {
  await bucket.write('backups/one', Buffer.from('1'));
  const path = join(directory, 'file');
  writeFileSync(path, 'twenty-two');
  for (const name of ['tables/a&b', 'tables/c', 'tables/d']) await bucket.upload(name, path);
  assert.deepEqual(
    await bucket.list('tables/'),
    new Map([
      ['a&b', 10],
      ['c', 10],
      ['d', 10],
    ]),
  );
  assert.equal(Buffer.from(await bucket.read('backups/one')).toString(), '1');
  await bucket.download('tables/a&b', join(directory, 'copy'));
  assert.equal(readFileSync(join(directory, 'copy'), 'utf8'), 'twenty-two');
  await bucket.remove('tables/c');
  assert.equal((await bucket.list('tables/')).size, 2);
  for (const { method, headers } of seen) {
    assert.match(headers.authorization ?? '', /^AWS4-HMAC-SHA256 Credential=me\/\d{8}\/us-east-1\/s3\/aws4_request/);
    assert.equal(headers['x-amz-security-token'], 'for today');
    // A store does not take a body of unknown length.
    if (method === 'PUT') assert.match(headers['content-length'] ?? '', /^\d+$/);
    if (method === 'PUT') assert.match(String(headers['x-amz-content-sha256']), /^[\da-f]{64}$/);
  }
});

void test('a store that is out of reach for a moment is asked again, also in the midst of an answer', async () => {
  objects.set('a & b/large', Buffer.alloc(300_000, 'x'));
  trouble.push(
    (response) => response.writeHead(503).end('<Error><Code>SlowDown</Code></Error>'),
    (response) => response.destroy(),
    (response) => {
      response.writeHead(200, { 'content-length': 300_000 });
      response.write(Buffer.alloc(100_000, 'y'), () => response.destroy());
    },
  );
  const path = join(directory, 'large');
  await bucket.download('large', path);
  assert.equal(readFileSync(path, 'utf8'), 'x'.repeat(300_000));
  assert.deepEqual(trouble, []);
});

void test('what the store refuses is told in its words, and at once', async () => {
  const before = seen.length;
  await assert.rejects(bucket.read('nothing'), /^Error: bucket things at http:\/\/127\.0\.0\.1:\d+\/: gone & away$/);
  assert.equal(seen.length, before + 1);
  await assert.rejects(
    bucketOf({ AWS_ACCESS_KEY_ID: 'me' }, 'things', ''),
    /AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY/,
  );
});

function reply(status: number, body: string, headers: Record<string, string> = {}) {
  return (response: ServerResponse): void => void response.writeHead(status, headers).end(body);
}

function errorDocument(code: string, more = ''): string {
  return `<?xml version="1.0" encoding="UTF-8"?>\n<Error><Code>${code}</Code>${more}</Error>`;
}

void test('RequestTimeout, a conflict and an internal error with status 200 are retried', async () => {
  for (const [status, code] of [
    [400, 'RequestTimeout'],
    [400, 'BadDigest'],
    [409, 'OperationAborted'],
    [200, 'InternalError'],
  ] as const) {
    trouble.push(reply(status, errorDocument(code)));
    await bucket.write(code, Buffer.from('stored'));
    assert.equal(objects.get(`a & b/${code}`)?.toString(), 'stored');
  }
});

void test('an error document with status 200 fails every kind of request', async () => {
  for (const request of [
    () => bucket.write('x', Buffer.from('x')),
    () => bucket.remove('x'),
    () => bucket.read('x'),
    () => bucket.download('x', join(directory, 'x')),
    () => bucket.list('x'),
  ]) {
    trouble.push(reply(200, errorDocument('AccessDenied')));
    await assert.rejects(request(), /AccessDenied$/);
  }
});

void test('an incomplete listing is never taken for the whole', async () => {
  const truncated = (rest: string) =>
    reply(200, `<ListBucketResult><IsTruncated>true</IsTruncated>${rest}</ListBucketResult>`);
  trouble.push(truncated(''));
  await assert.rejects(bucket.list('tables/'), /truncated a listing/);
  const again = truncated('<NextContinuationToken>same</NextContinuationToken>');
  trouble.push(again, again);
  await assert.rejects(bucket.list('tables/'), /truncated a listing/);
  trouble.push(reply(200, '<html>Please log in</html>'));
  await assert.rejects(bucket.list('tables/'), /not an S3 listing/);
  objects.set('a & b/cut/one', Buffer.from('1'));
  trouble.push(reply(200, '<ListBucketResult><IsTruncated>false</IsTruncated><Cont'));
  assert.deepEqual(await bucket.list('cut/'), new Map([['one', 1]]));
});

void test('the region of a redirect is named, and the redirect is not followed', async () => {
  const before = seen.length;
  const replies = [
    reply(301, errorDocument('PermanentRedirect'), { 'x-amz-bucket-region': 'eu-west-2', location: '/things/other' }),
    reply(301, errorDocument('PermanentRedirect', '<Endpoint>things.s3.eu-west-2.example.test</Endpoint>')),
    reply(400, errorDocument('AuthorizationHeaderMalformed', '<Region>eu-west-2</Region>')),
  ];
  for (const each of replies) {
    trouble.push(each);
    await assert.rejects(bucket.list('tables/'), /set AWS_REGION=eu-west-2$/);
  }
  assert.equal(seen.length, before + replies.length);
});

void test('the bucket is part of the host name or of the path, as the addressing style says', async (context) => {
  const fetched = context.mock.method(globalThis, 'fetch', () => Promise.resolve(new Response('content')));
  const urlWith = async (name: string, variables: Record<string, string>): Promise<unknown> => {
    await (await bucketOf({ AWS_ACCESS_KEY_ID: 'me', AWS_SECRET_ACCESS_KEY: 's', ...variables }, name, 'f')).read('k');
    const url = fetched.mock.calls.at(-1)?.arguments[0];
    assert.ok(url instanceof URL);
    return url.href;
  };
  const store = { AWS_ENDPOINT_URL: 'http://store.test:9000' };
  const virtual = { AWS_S3_ADDRESSING_STYLE: 'virtual' };
  assert.equal(await urlWith('things', store), 'http://store.test:9000/things/f/k');
  assert.equal(await urlWith('things', { ...store, ...virtual }), 'http://things.store.test:9000/f/k');
  assert.equal(await urlWith('things', {}), 'https://things.s3.us-east-1.amazonaws.com/f/k');
  assert.equal(await urlWith('my.things', {}), 'https://s3.us-east-1.amazonaws.com/my.things/f/k');
  await assert.rejects(urlWith('things', { AWS_ENDPOINT_URL: 'http://127.0.0.1:9000', ...virtual }), /host name/);
  await assert.rejects(urlWith('things', { AWS_S3_ADDRESSING_STYLE: 'other' }), /auto, path or virtual/);
});

void test('a request is given up and repeated if its reply does not begin, or stops', async () => {
  const impatient = await bucketOf(environment, 'things', '', { retryMs: [0, 0, 0, 0], silenceMs: 300 });
  trouble.push(() => undefined);
  await impatient.write('late', Buffer.from('whole'));
  trouble.push((response) => void response.writeHead(200, { 'content-length': 5 }).write('wh'));
  await impatient.download('late', join(directory, 'late'));
  assert.equal(readFileSync(join(directory, 'late'), 'utf8'), 'whole');
  assert.deepEqual(trouble, []);

  const silent = new S3Store();
  for (let i = 0; i < 3; i++) silent.trouble.push(() => undefined);
  const unanswered = await bucketOf(await silent.listen(), 'things', '', { retryMs: [0, 0, 0, 0], silenceMs: 20 });
  await assert.rejects(unanswered.list(''), /no answer within/).finally(() => silent.close());
});

void test('a conditional write fails if another came first, but not because its own reply was lost', async () => {
  const [one, two, three] = [Buffer.from('1'), Buffer.from('2'), Buffer.from('3')];
  assert.equal(await bucket.readTagged('once'), undefined);
  const first = await bucket.writeIf('once', one, undefined);
  assert.equal(await bucket.writeIf('once', two, undefined), undefined);
  assert.deepEqual(await bucket.readTagged('once'), { bytes: one, tag: first });
  trouble.push((response) => {
    objects.set('a & b/once', two);
    response.destroy();
  });
  const second = await bucket.writeIf('once', two, first);
  assert.equal(await bucket.writeIf('once', three, first), undefined);
  assert.deepEqual(await bucket.readTagged('once'), { bytes: two, tag: second });
  await bucket.remove('once');
  assert.equal(await bucket.writeIf('once', three, second), undefined);
});

void test('a store that refuses a condition although it holds is written without one', async () => {
  for (const status of [501, 412]) {
    const plain = await bucketOf(environment, 'things', String(status));
    trouble.push(reply(status, ''));
    assert.notEqual(await plain.writeIf('a', Buffer.from('a'), undefined), undefined);
    assert.equal(objects.get(`${status}/a`)?.toString(), 'a');
    await plain.writeIf('b', Buffer.from('b'), undefined);
    assert.equal(seen.at(-1)?.headers['if-none-match'], undefined);
  }
});

void test('a listing may use any form that XML allows', async () => {
  const entry = '<Contents x="1">\n<Key>a &#38; b/<![CDATA[<007>]]></Key><Size> 3 </Size></Contents >';
  const comment = '<!-- <Contents><Key>a &amp; b/no</Key></Contents> -->';
  trouble.push(reply(200, `<ListBucketResult xmlns="urn:s3">${comment}${entry}</ListBucketResult>`));
  assert.deepEqual(await bucket.list(''), new Map([['<007>', 3]]));
});
