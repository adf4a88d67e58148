/** Plays the patterns of `npm run bench -- patterns` on simulated nodes, and counts what a step costs. */

import { gatherLimits } from '../../../src/features/gathering/limits.ts';
import { type Pattern, type Player, PLAYERS, times, WRITER_INTERVAL_MS } from '../../bench/patterns/pattern.ts';
import { Prng } from '../prng.ts';
import { combine } from './meter.ts';
import { type Cost, Rig, ROUND_TRIP_MS, type Shape } from './rig.ts';

export interface PlayedShape extends Shape {
  readonly isLastDown?: boolean;
  /** Whether the pattern is played until its slots have been gathered, before it is counted. */
  readonly settles?: boolean;
}

export const SHAPES: Readonly<Record<string, PlayedShape>> = {
  '1': { nodes: 1, replicas: 1 },
  '3': { nodes: 3, replicas: 3 },
  '5': { nodes: 5, replicas: 3 },
  '3-1': { nodes: 3, replicas: 3, isLastDown: true },
  s2: { nodes: 2, replicas: 1 },
  '3x2': { nodes: 6, replicas: 3, shards: 2 },
};

/** The steps of each player. As many come before them, which fill the caches and start the leases. */
const STEPS = 6;

/** The time in which the nodes notice a dead one. */
const FAILURE_MS = 3_000;

/** With these, gathering decides after 0.6 s instead of twelve, and has time to do so twice. */
const SHORT_WINDOW_MS = 100;
const SETTLING_MS = 2_500;

/** Each pattern gets new nodes, so that a change to one leaves the counts of the others alone. */
export async function costOfStep(pattern: Pattern, shape: PlayedShape): Promise<Cost> {
  if (shape.settles === true) gatherLimits.windowMs = SHORT_WINDOW_MS;
  const rig = await Rig.open(shape);
  let { nodes } = shape;
  if (shape.isLastDown === true) {
    rig.stage.machines[--nodes]?.end('killed');
    await rig.stage.loop.advance(FAILURE_MS);
  }
  return rig.run(async () => {
    const players = await Promise.all(
      times(PLAYERS + 1, async (me): Promise<Player> => {
        const random = new Prng(1).split(`player ${me}`);
        return { redis: await rig.connect(me % nodes, 'text'), me, any: (limit) => random.below(limit) };
      }),
    );
    await pattern.fill?.(players[0] as Player);
    if (pattern.channels !== undefined) await (await rig.connect(nodes - 1, 'text')).subscribe(pattern.channels);
    const settledMs = rig.stage.nowMs + (shape.settles === true ? SETTLING_MS : 0);
    do await play(rig, pattern, players);
    while (rig.stage.nowMs < settledMs);
    return play(rig, pattern, players);
  });
}

/** The last player is the writer. Its work is part of the cost. */
async function play(rig: Rig, { step, writer }: Pattern, players: readonly Player[]): Promise<Cost> {
  const start = rig.now;
  const progress = { playing: PLAYERS, roundTrips: 0 };
  const stepping = async (player: Player): Promise<void> => {
    for (let i = 0; i < STEPS; i++) await step(player);
    progress.roundTrips += rig.now - start;
    progress.playing--;
  };
  const writing = async (player: Player): Promise<void> => {
    if (writer === undefined) return;
    while (progress.playing > 0) await Promise.all([writer(player), rig.pause(WRITER_INTERVAL_MS / ROUND_TRIP_MS)]);
  };
  const work = await rig.workOf(() =>
    Promise.all(players.map((player) => (player.me < PLAYERS ? stepping(player) : writing(player)))),
  );
  const total = { ...work, roundTrips: progress.roundTrips };
  return combine(total, total, (count) => count / (PLAYERS * STEPS));
}
