/** What a node is measured beside: redis-server with a log that is as durable, or another build of Kvorum. */

import { redisServerVersion, startRedis } from '../support/redis-process.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';

export const BESIDE_HELP =
  '  --beside MAIN    one node of another Kvorum, by the path of its main.js, stands in the columns of redis';

export function startReference(flags: readonly string[], main?: string): Promise<ServerProcess> {
  if (main !== undefined) return startKvorum({ flags, main });
  return startRedis({ flags: ['--appendonly', 'yes', '--auto-aof-rewrite-percentage', '0', ...flags] });
}

export function referenceText(main?: string): string {
  return main === undefined ? `redis-server ${redisServerVersion() ?? 'missing'}` : `in place of redis: ${main}`;
}
