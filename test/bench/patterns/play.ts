/** Repeats one pattern on running servers, and measures it. */

import { setTimeout as sleep } from 'node:timers/promises';
import { Deployment } from './deployment.ts';
import { type Pattern, type Player, PLAYERS, WRITER_INTERVAL_MS, times } from './pattern.ts';
import type { Cell } from './report.ts';

/** The last player is the writer. */
export async function play(
  servers: Deployment,
  players: readonly Player[],
  { step, writer }: Pattern,
  seconds: number,
): Promise<Cell> {
  const [startMs, startCpuUs] = [performance.now(), servers.cpuUs];
  const isRunning = (): boolean => performance.now() < startMs + seconds * 1_000;
  let steps = 0;
  let longestMs = 0;
  let error: string | undefined;
  const fail = (thrown: unknown): void => void (error = String(thrown).slice(0, 100));
  const stepping = async (player: Player): Promise<void> => {
    while (isRunning()) {
      const stepMs = performance.now();
      await step(player).then(() => steps++, fail);
      longestMs = Math.max(longestMs, performance.now() - stepMs);
    }
  };
  const writing = async (player: Player): Promise<void> => {
    if (writer === undefined) return;
    while (isRunning()) await Promise.all([writer(player).catch(fail), sleep(WRITER_INTERVAL_MS)]);
  };
  await Promise.all(players.map((player) => (player.me < PLAYERS ? stepping(player) : writing(player))));
  return {
    rate: (steps * 1_000) / (performance.now() - startMs),
    longestMs,
    cpuUs: (servers.cpuUs - startCpuUs) / steps,
    error,
  };
}

export function playersAt(servers: Deployment): Player[] {
  const any = (limit: number): number => Math.floor(Math.random() * limit);
  return times(PLAYERS + 1, (me) => ({ redis: servers.connect(me), me, any }));
}
