/** Asks the probe in a server (tick-probe.ts). */

import { fileURLToPath } from 'node:url';
import type { ServerProcess } from '../support/server-process.ts';
import type { TicksSeen } from './tick-probe.ts';

/** What the probe's line begins with. */
export const TICKS_SEEN = 'ticks seen: ';

/** For Node, in front of the server's program. */
export const PROBE_FLAGS = ['--import', fileURLToPath(new URL('tick-probe.js', import.meta.url))];

/** Since it was asked last. */
export async function ticksOf(server: ServerProcess): Promise<TicksSeen> {
  // Only the end of the output is kept, so the lines cannot be counted.
  const lastReport = (): string | undefined =>
    [...server.output.matchAll(new RegExp(`${TICKS_SEEN}(.*)\n`, 'g'))].at(-1)?.[1];
  const before = lastReport();
  server.signal('SIGUSR2');
  while ((lastReport() ?? before) === before) {
    if (!server.running) throw new Error('the server has ended');
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
  return JSON.parse(lastReport() as string) as TicksSeen;
}
