/** The everyday patterns, and some for the other types. Their keys are bounded, so the live data soon stops growing. */

import { PATTERNS } from '../bench/patterns/all-patterns.ts';
import { type Action, type Player, text } from '../bench/patterns/pattern.ts';
import type { Application } from './application.ts';
import { type Client, insist, unavailable } from './client.ts';

const PLAYERS = 6;
const WEIGHT = 5;

/** The patterns draw the names of many keys from a billion. Here they have only so many. */
const MAX_CHOICES = 200;

const CREATIONS =
  'CMS.INITBYDIM counts 200 3; TOPK.RESERVE top 5; TDIGEST.CREATE waits; KV.POLICY SET cart: CONFLICT SIBLINGS';

/** `#` stands for a random number, and `@` for the time. */
const OTHER_TYPES = [
  'JSON.SET json:# $ {"n":#,"a":[]}; JSON.ARRAPPEND json:# $.a #; JSON.GET json:#',
  'BF.ADD seen #; BF.EXISTS seen #; CF.ADDNX present #; CF.DEL present #',
  'CMS.INCRBY counts # 1; TOPK.ADD top #; TDIGEST.ADD waits #; TDIGEST.QUANTILE waits 0.5',
  'TS.ADD heat * # RETENTION 120000 ON_DUPLICATE LAST; TS.RANGE heat - + AGGREGATION avg 10000',
  'VADD vectors VALUES 3 # 1 2 v#; VSIM vectors VALUES 3 1 # 2 COUNT 3',
  'GEOADD places 13.# 52.# p#; GEOSEARCH places FROMLONLAT 13.1 52.1 BYRADIUS 5 km',
  'SETBIT bits # 1; BITCOUNT bits; ARSET seats # taken; ARGET seats #',
  'HSET leases # 1; HPEXPIRE leases 20000 FIELDS 1 #',
  `SETRANGE long #0000 x; GETRANGE long #0000 #0009; SET blob:# ${text(20_000)}`,
  'SET cart:# #; GET cart:#; SET cache:# #; GET cache:#',
  // These names never return, so only the purge can remove their tombstones.
  'SET brief:@ 1 PX 500; SET brief:@:# 1 PX 2000; SET gone:@ 1; DEL gone:@',
];

/** Cuts back what the patterns only add to. */
const TRIMMING = 'XTRIM events MAXLEN 100; LTRIM sk:backlog 0 1999';

function actionOf(lines: string): Action {
  return async ({ redis, any }) => {
    const filled = lines.replaceAll('#', String(1 + any(MAX_CHOICES))).replaceAll('@', String(Date.now()));
    for (const line of filled.split('; ')) await redis.call(...line.split(' '));
  };
}

export async function startEveryday(application: Application): Promise<void> {
  const { random, site } = application;
  const playerOn = (redis: Client, me: number): Player => ({
    redis,
    me,
    any: (limit) => random.below(Math.min(limit, MAX_CHOICES)),
  });
  for (const line of CREATIONS.split('; ')) await site.ask(site.veteran, ...line.split(' '));
  const filler = application.newClient();
  // The last release lets these long pipelines time out on a busy machine.
  for (const { fill } of PATTERNS.values()) if (fill !== undefined) await insist(() => fill(playerOn(filler, 0)));
  // The first use of a type switches its feature on, which needs the voters of the topology.
  for (const lines of OTHER_TYPES) await insist(() => actionOf(lines)(playerOn(filler, 0)));
  filler.close();
  const patterns = [...PATTERNS.values()];
  for (const lines of [...OTHER_TYPES, TRIMMING]) patterns.push({ step: actionOf(lines) });
  for (let me = 0; me < PLAYERS; me++) {
    application.repeat(WEIGHT, async (client) => {
      const { fill, step, writer } = random.pick(patterns);
      const player = playerOn(client, me);
      try {
        await writer?.(player);
        await step(player);
      } catch (error) {
        // Scripts are not stored, so a library loads them again.
        if (unavailable(error).message.startsWith('NOSCRIPT') && fill !== undefined) await insist(() => fill(player));
      }
    });
  }
}
