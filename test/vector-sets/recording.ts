/** Commands with the replies of Redis 8.8, one on each line. record.ts fills in the replies. */

import { readFileSync } from 'node:fs';
import { RawClient } from '../support/raw-client.ts';

export const RECORDING = new URL('../../../test/vector-sets/redis-8.8.jsonl', import.meta.url);

export const RECORDED = readFileSync(RECORDING, 'utf8')
  .trimEnd()
  .split('\n')
  .map((line) => JSON.parse(line) as [words: string[], resp2: string, resp3: string]);

/** Empties the server, and returns its replies to the commands as latin1 text. */
export async function replay(port: number, protocol: number): Promise<string[]> {
  const client = await RawClient.connect({ port });
  await client.pipeline([['HELLO', protocol], ['FLUSHALL']]);
  const replies: string[] = [];
  for (const [words] of RECORDED) replies.push((await client.callRaw(...words)).toString('latin1'));
  await client.close();
  return replies;
}
