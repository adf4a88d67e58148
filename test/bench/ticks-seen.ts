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
  const count = (): number => server.output.split(TICKS_SEEN).length;
  const before = count();
  server.signal('SIGUSR2');
  while (count() === before) {
    if (!server.running) throw new Error('the server has ended');
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
  const line = server.output.slice(server.output.lastIndexOf(TICKS_SEEN) + TICKS_SEEN.length);
  return JSON.parse(line.slice(0, line.indexOf('\n'))) as TicksSeen;
}
