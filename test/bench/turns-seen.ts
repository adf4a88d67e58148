/** Asks the probe in a server (turn-probe.ts). */

import { fileURLToPath } from 'node:url';
import type { ServerProcess } from '../support/server-process.ts';
import { TURNS_SEEN, type TurnsSeen } from './turn-probe.ts';

/** For Node, in front of the server's program. */
export const PROBE_FLAGS = ['--import', fileURLToPath(new URL('turn-probe.js', import.meta.url))];

/** Since it was asked last. */
export async function turnsOf(server: ServerProcess): Promise<TurnsSeen> {
  const count = (): number => server.output.split(TURNS_SEEN).length;
  const before = count();
  server.signal('SIGUSR2');
  while (count() === before) await new Promise((resolve) => setTimeout(resolve, 2));
  const line = server.output.slice(server.output.lastIndexOf(TURNS_SEEN) + TURNS_SEEN.length);
  return JSON.parse(line.slice(0, line.indexOf('\n'))) as TurnsSeen;
}
