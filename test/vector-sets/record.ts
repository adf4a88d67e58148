/** Records the replies again: `node dist/test/vector-sets/record.js PATH-OF-REDIS-SERVER`. */

import { writeFileSync } from 'node:fs';
import { startServer } from '../support/server-process.ts';
import { RECORDED, RECORDING, replay } from './recording.ts';

const redis = await startServer(process.argv[2] ?? 'redis-server', ['--save', '', '--bind', '127.0.0.1'], {});
const [resp2, resp3] = [await replay(redis.port, 2), await replay(redis.port, 3)];
await redis.stop();
writeFileSync(RECORDING, RECORDED.map(([words], i) => `${JSON.stringify([words, resp2[i], resp3[i]])}\n`).join(''));
