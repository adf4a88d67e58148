/** Plays everyday patterns on every shape of deployment, and exits with 1 if one falls off a cliff. */

import { existsSync } from 'node:fs';
import { commandLine, refuse } from '../support/command-line.ts';
import { chosenPatterns, PATTERNS } from './patterns/all-patterns.ts';
import { type Build, Deployment, KVORUM_SHAPES, REDIS_SHAPES } from './patterns/deployment.ts';
import { IDIOMS } from './patterns/idioms.ts';
import type { Pattern, Player } from './patterns/pattern.ts';
import { play, playersAt } from './patterns/play.ts';
import { type Cell, type Column, reportOf, YARDSTICK } from './patterns/report.ts';

const SHAPES = ['redis-wait', ...KVORUM_SHAPES];

const HELP = `npm run bench -- patterns [--only NAME,NAME] [--shapes ${SHAPES.join()}] [--secs 1.5] [--other MAIN_JS] [--port N]

Eight connections, spread over the nodes, repeat each pattern. A result is a cliff if a step fails, or if its ratio to
redis-server is below a fifth of the ratio that ${YARDSTICK} has on the same shape. Those two always run.

--shapes   1, 3 or 5 nodes; 3-1 is three nodes of which one is down; s2 is --shards 2; redis-wait is a Redis primary
           with two replicas and WAIT 1 after each write
--secs     how long a pattern is measured, after a warm-up of the same length
--other    also runs this build on each shape, without judging it
--port     the first port of the servers; by default they get free ones

Patterns: ${[...PATTERNS.keys()].join(', ')}`;

async function playAll(
  shape: string,
  build: Build,
  patterns: readonly [string, Pattern][],
  seconds: number,
): Promise<Map<string, Cell>> {
  const servers = new Deployment();
  try {
    await servers.start(shape, build);
    const players = playersAt(servers);
    const cells = new Map<string, Cell>();
    await play(servers, players, IDIOMS[YARDSTICK], 4 * seconds);
    for (const [name, pattern] of patterns) {
      await pattern.fill?.(players[0] as Player);
      if (pattern.channels !== undefined) await servers.subscribe(pattern.channels);
      await play(servers, players, pattern, seconds);
      cells.set(name, await play(servers, players, pattern, seconds));
    }
    // The first run may have met code that was still being compiled.
    const [first, again] = [cells.get(YARDSTICK) as Cell, await play(servers, players, IDIOMS[YARDSTICK], seconds)];
    return cells.set(YARDSTICK, again.rate > first.rate && first.error === undefined ? again : first);
  } finally {
    await servers.stop();
  }
}

export async function run(args: readonly string[]): Promise<void> {
  const options = {
    only: { type: 'string' },
    shapes: { type: 'string', default: SHAPES.join() },
    secs: { type: 'string', default: '1.5' },
    other: { type: 'string' },
    port: { type: 'string' },
  } as const;
  const { only, shapes, secs, other, port } = commandLine(HELP, { args, options }, ['secs', 'port']).values;
  const patterns = chosenPatterns(only === undefined ? undefined : `${YARDSTICK},${only}`);
  const chosen = new Set(['redis', ...shapes.split(',')]);
  for (const shape of chosen) if (shape !== 'redis' && !SHAPES.includes(shape)) refuse(`there is no shape ${shape}`);
  if (Number(secs) <= 0) refuse('--secs must be above 0');
  if (other !== undefined && !existsSync(other)) refuse(`there is no file ${other}`);
  const columns: Column[] = [];
  for (const shape of chosen) {
    const isKvorum = !REDIS_SHAPES.includes(shape);
    for (const main of isKvorum && other !== undefined ? [undefined, other] : [undefined]) {
      const title = main === undefined ? shape : `${shape} other`;
      console.error(`playing on ${title}`);
      const cells = await playAll(
        shape,
        { main, port: port === undefined ? undefined : Number(port) },
        patterns,
        Number(secs),
      );
      columns.push({ title, isJudged: isKvorum && main === undefined, cells });
    }
  }
  const { text, cliffs } = reportOf(columns);
  console.log(text);
  if (cliffs.length > 0) process.exitCode = 1;
}
