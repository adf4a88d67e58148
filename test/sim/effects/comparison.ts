/** Plays the same sessions on a forced path and on a standalone node, and returns what differs. */

import { must } from '../../../src/util/assert.ts';
import { stopEndlessScripts } from '../node/endless-scripts.ts';
import { Prng } from '../prng.ts';
import { anywhere, countOn, FORCED_PATHS, openStage } from './forced-paths.ts';
import { type Aspect, ASPECTS, type Observed, Player } from './player.ts';
import { type Session, Sessions } from './sessions.ts';

stopEndlessScripts();

export interface Difference {
  readonly aspect: Aspect | 'path';
  readonly text: string;
}

const STANDALONE = { nodes: 1, replicas: 1, flags: [] };

/** An element that is put back for a client that has left is written twice, which shows in all other aspects. */
const AFTER_LEAVERS: readonly Aspect[] = ['replies', 'keys', 'clients', 'messages'];

/** With an even seed there are keyspace events, which rule out some shortcuts. */
export async function compare(name: string, seed: number, count: number): Promise<Difference[]> {
  const path = FORCED_PATHS[name];
  const hasEvents = path?.takesEvents !== false && seed % 2 === 0;
  const stage = await openStage(seed, path ?? STANDALONE);
  const venue = await (path?.force(stage) ?? anywhere(stage));
  const drawn = new Sessions(new Prng(seed), venue.tags);
  const sessions = Array.from({ length: count }, () => drawn.next());

  const player = new Player(venue);
  const before = path === undefined ? 0 : countOn(stage, path.counter);
  const actual = await playAll(player, hasEvents, sessions);
  const differences: Difference[] = stage.violations.map((text) => ({ aspect: 'path', text }));
  if (path !== undefined && countOn(stage, path.counter) - before < count)
    differences.push({ aspect: 'path', text: `the counter ${path.counter} shows that few writes took the path` });

  const alone = { ...anywhere(await openStage(seed, STANDALONE)), tags: venue.tags };
  const expected = await playAll(new Player(alone, player.leaversReplies), hasEvents, sessions);
  for (const [i, session] of sessions.entries()) {
    for (const aspect of session.steps.some(({ kind }) => kind === 'leaver') ? AFTER_LEAVERS : ASPECTS) {
      const text = firstDifference(must(actual[i], 'it has run')[aspect], must(expected[i], 'it has run')[aspect]);
      if (text !== undefined) differences.push({ aspect, text: `${text}\n    session ${i}: ${describe(session)}` });
    }
  }
  return differences;
}

async function playAll(player: Player, hasEvents: boolean, sessions: readonly Session[]): Promise<Observed[]> {
  await player.open(hasEvents);
  const observed: Observed[] = [];
  for (const session of sessions) observed.push(await player.play(session));
  return observed;
}

function firstDifference(actual: readonly string[], expected: readonly string[]): string | undefined {
  // A stale cache is wrong even if one node has it too.
  const stale = actual.find((line) => line.endsWith('is stale'));
  if (stale !== undefined) return stale;
  const at = [...actual, undefined].findIndex((line, i) => line !== expected[i]);
  return at < 0 ? undefined : shortened(`\n    here:     ${actual[at]}\n    one node: ${expected[at]}`);
}

function describe({ setup, expiring, steps }: Session): string {
  return shortened(
    [setup, expiring, ...steps]
      .map((each) => JSON.stringify(each, (_, value: unknown) => (isCommand(value) ? value.join(' ') : value)))
      .join('\n      '),
  );
}

function isCommand(value: unknown): value is string[] {
  return Array.isArray(value) && typeof value[0] === 'string';
}

function shortened(text: string): string {
  return text.replaceAll(/v{50,}/g, 'vvv');
}
