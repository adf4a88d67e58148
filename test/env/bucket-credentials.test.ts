/** Profiles and roles. Every service that the AWS SDK may ask is a mock on this machine. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { bucketOf, type S3Bucket } from '../../src/env/s3/bucket.ts';
import { settingsOf } from '../../src/env/s3/settings.ts';
import { S3Store } from '../support/s3-store.ts';
import { scratch } from '../support/scratch.ts';

const HOUR_MS = 3_600_000;

/** Returns the body of the reply, or undefined for status 404. */
type Service = (request: IncomingMessage, body: string) => string | undefined;

async function setUp(t: TestContext, service: Service = () => undefined) {
  const [store, home] = [new S3Store(), scratch()];
  const server = createServer((request, response) => {
    void text(request).then((body) => {
      const reply = service(request, body);
      response.writeHead(reply === undefined ? 404 : 200, { connection: 'close' }).end(reply);
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => Promise.all([store.close(), once(server.close(), 'close')]));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const storeUrl = String((await store.listen())['AWS_ENDPOINT_URL']);
  const file = (name: string, content: string): string => {
    writeFileSync(join(home, name), content);
    return join(home, name);
  };
  for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) delete process.env[name];
  Object.assign(process.env, {
    AWS_CONFIG_FILE: file('config', ''),
    AWS_SHARED_CREDENTIALS_FILE: file('credentials', ''),
    AWS_EC2_METADATA_SERVICE_ENDPOINT: url,
    AWS_ENDPOINT_URL_STS: url,
    AWS_ENDPOINT_URL_S3: storeUrl,
  });
  const open = (variables: Record<string, string> = {}): Promise<S3Bucket> =>
    bucketOf(Object.assign(process.env, variables), 'things', '');
  /** Sends a request, and returns its key, region and session token. */
  const signer = async (bucket: S3Bucket): Promise<string> => {
    await bucket.list('');
    const { authorization = '', 'x-amz-security-token': token = '-' } = store.seen.at(-1)?.headers ?? {};
    return `${/Credential=(.*?)\/\d+\/(.*?)\//.exec(authorization)?.slice(1).join(' ')} ${String(token)}`;
  };
  const refuseOnce = (code: string): void =>
    void store.trouble.push((response) => response.writeHead(400).end(`<Error><Code>${code}</Code></Error>`));
  return { url, file, open, signer, refuseOnce };
}

function temporary(key: string, expiresMs = Date.now() + HOUR_MS): string {
  const Expiration = new Date(expiresMs).toISOString();
  return JSON.stringify({ Code: 'Success', AccessKeyId: key, SecretAccessKey: 's', Token: `of-${key}`, Expiration });
}

function keys(profile: string, key: string): string {
  return `[${profile}]\naws_access_key_id = ${key}\naws_secret_access_key = s\n`;
}

/** It grants a key that is named after the role, and a token that shows how the caller has identified itself. */
const sts: Service = ({ headers }, body) => {
  const { Action, RoleArn = '', WebIdentityToken } = Object.fromEntries(new URLSearchParams(body));
  const caller = WebIdentityToken ?? /Credential=(.*?)\//.exec(headers.authorization ?? '')?.[1];
  const key = `<AccessKeyId>${RoleArn.split('/')[1]}</AccessKeyId><SecretAccessKey>s</SecretAccessKey>`;
  const session = `<SessionToken>${caller}</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration>`;
  return `<${Action}Response><${Action}Result><Credentials>${key}${session}</Credentials></${Action}Result></${Action}Response>`;
};

void test('a profile gives the key and the region, unless the environment has a key', async (t) => {
  const { file, open, signer, refuseOnce } = await setUp(t);
  file('config', '[profile nightly]\nregion = eu-north-1\n');
  file('credentials', keys('default', 'usual') + keys('nightly', 'first'));
  assert.equal(await signer(await open()), 'usual us-east-1 -');
  const bucket = await open({ AWS_PROFILE: 'nightly' });
  assert.equal(await signer(bucket), 'first eu-north-1 -');
  file('credentials', keys('nightly', 'second'));
  refuseOnce('InvalidAccessKeyId');
  assert.equal(await signer(bucket), 'second eu-north-1 -');
  await assert.rejects(open({ AWS_PROFILE: 'nigthly' }), /AWS_PROFILE names nigthly, which does not exist/);
  const own = { AWS_PROFILE: 'nightly', AWS_ACCESS_KEY_ID: 'own', AWS_SECRET_ACCESS_KEY: 's' };
  assert.equal(await signer(await open(own)), 'own us-east-1 -');
});

void test('a profile gives the endpoint', async (t) => {
  const { file } = await setUp(t);
  const profiles = '[default]\nendpoint_url = http://all.test\n[profile own]\nservices = local\n';
  file('config', `${profiles}[services local]\ns3 =\n  endpoint_url = http://s3.test\n`);
  assert.equal((await settingsOf({}, 'things')).endpoint, 'http://all.test');
  assert.equal((await settingsOf({ AWS_PROFILE: 'own' }, 'things')).endpoint, 'http://s3.test');
});

void test('a profile assumes a role', async (t) => {
  const { file, open, signer } = await setUp(t, sts);
  file('config', '[default]\nrole_arn = arn:aws:iam::1:role/backups\nsource_profile = person\n');
  file('credentials', keys('person', 'personal'));
  assert.equal(await signer(await open()), 'backups us-east-1 personal');
});

void test('a pod exchanges its token for a role, and reads the token again when the store asks for that', async (t) => {
  const { file, open, signer, refuseOnce } = await setUp(t, sts);
  const role = { AWS_ROLE_ARN: 'arn:aws:iam::1:role/pod', AWS_WEB_IDENTITY_TOKEN_FILE: file('token', 'monday') };
  const bucket = await open(role);
  assert.equal(await signer(bucket), 'pod us-east-1 monday');
  file('token', 'tuesday');
  assert.equal(await signer(bucket), 'pod us-east-1 monday');
  refuseOnce('ExpiredToken');
  assert.equal(await signer(bucket), 'pod us-east-1 tuesday');
});

void test("a container's credentials are renewed when they expire", async (t) => {
  let expiresMs: number | undefined;
  const { url, file, open, signer } = await setUp(t, ({ headers }) => {
    if (headers.authorization !== 'agent') return undefined;
    return expiresMs === undefined ? temporary('brief', (expiresMs = Date.now() + 2_000)) : temporary('renewed');
  });
  const bucket = await open({
    AWS_CONTAINER_CREDENTIALS_FULL_URI: `${url}/credentials`,
    AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: file('token', 'agent'),
  });
  assert.equal(await signer(bucket), 'brief us-east-1 of-brief');
  while (Date.now() <= (expiresMs ?? 0)) await sleep(50);
  assert.equal(await signer(bucket), 'renewed us-east-1 of-renewed');
});

void test('an instance uses its role, with a session of the metadata service', async (t) => {
  const { open, signer } = await setUp(t, ({ method, url = '', headers }) => {
    if (method === 'PUT') return 'session';
    if (headers['x-aws-ec2-metadata-token'] !== 'session') return undefined;
    return url.endsWith('/backups') ? temporary('instance') : 'backups';
  });
  assert.equal(await signer(await open()), 'instance us-east-1 of-instance');
});

void test('without any credentials, the error says how to give some', async (t) => {
  const { open, signer } = await setUp(t);
  await assert.rejects(
    signer(await open()),
    /found no credentials .*: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY/,
  );
});
