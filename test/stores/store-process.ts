/** Real stores that speak S3, on loopback, each with an empty bucket. They check signatures and checksums. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { AwsClient } from 'aws4fetch';
import { freePort } from '../support/free-port.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';

export const BUCKET = 'backups';

const HOST = '127.0.0.1';
const KEY = { accessKeyId: 'tester', secretAccessKey: 'not-a-secret' };
const START_MS = 120_000;

/** The arguments of each program. */
export const STORES = {
  rclone: (port: number): Promise<string[]> =>
    Promise.resolve([
      'serve',
      's3',
      scratch(),
      `--addr=${HOST}:${port}`,
      `--auth-key=${KEY.accessKeyId},${KEY.secretAccessKey}`,
      '--config=/dev/null',
    ]),
  async weed(port: number): Promise<string[]> {
    const directory = scratch();
    const credentials = [{ accessKey: KEY.accessKeyId, secretKey: KEY.secretAccessKey }];
    const config = join(directory, 's3.json');
    writeFileSync(config, JSON.stringify({ identities: [{ name: 'tester', credentials, actions: ['Admin'] }] }));
    const words = ['server', `-dir=${directory}`, `-ip=${HOST}`, `-ip.bind=${HOST}`, '-master.telemetry=false'];
    for (const part of ['master', 'volume', 'filer']) words.push(`-${part}.port=${await freePort()}`);
    const s3 = ['-s3', `-s3.port=${port}`, '-s3.port.iceberg=0', `-s3.config=${config}`];
    return ['-logtostderr', ...words, '-master.volumeSizeLimitMB=64', '-volume.max=64', ...s3];
  },
};

export interface StoreProcess {
  readonly variables: Record<string, string>;
  signal(name: 'SIGSTOP' | 'SIGCONT'): void;
  end(): Promise<unknown>;
}

export async function startStore(program: keyof typeof STORES): Promise<StoreProcess> {
  const port = await freePort();
  const child = spawn(program, await STORES[program](port), { cwd: scratch(), stdio: ['ignore', 'ignore', 'pipe'] });
  const ended = once(child, 'close');
  const end = (): Promise<unknown> => {
    child.kill('SIGKILL');
    return ended;
  };
  let output = '';
  child.stderr.on('data', (chunk: Buffer) => (output += chunk.toString()));
  const url = `http://${HOST}:${port}`;
  const client = new AwsClient({ ...KEY, service: 's3', region: 'us-east-1', retries: 0 });
  const makeBucket = async (): Promise<boolean> =>
    (await client.fetch(`${url}/${BUCKET}`, { method: 'PUT' }).catch(() => undefined))?.ok === true;
  await until(() => `${program} has made a bucket:\n${output}`, makeBucket, START_MS).catch(async (error: unknown) => {
    await end();
    throw error;
  });
  const key = { AWS_ACCESS_KEY_ID: KEY.accessKeyId, AWS_SECRET_ACCESS_KEY: KEY.secretAccessKey, AWS_SESSION_TOKEN: '' };
  const variables = { ...key, AWS_REGION: 'us-east-1', AWS_ENDPOINT_URL_S3: url };
  return { variables, signal: (name) => void child.kill(name), end };
}
