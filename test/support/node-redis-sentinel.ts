/** A Sentinel client of node-redis with the settings that the manual gives for it. */

import { readFileSync } from 'node:fs';
import { runInThisContext } from 'node:vm';
import { createSentinel } from 'redis';
import { must } from '../../src/util/assert.ts';
import { ROOT } from '../check/steps.ts';
import type { Address } from './server-process.ts';

export function nodeRedisSentinel(sentinels: readonly Address[]) {
  const row = /^\| node-redis [\d.]+ \| `([^`]+)`/m.exec(readFileSync(`${ROOT}docs/connecting.md`, 'utf8'));
  const settings = runInThisContext(`({ ${must(row?.[1], 'the manual has settings for node-redis')} })`) as object;
  const client = createSentinel({ name: 'mymaster', sentinelRootNodes: [...sentinels], ...settings });
  client.on('error', () => undefined);
  return client;
}
