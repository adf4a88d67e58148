/** Sends requests to a server, and measures the processor time of the longest tick of its event loop. */

import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { ticksOf } from '../bench/ticks-seen.ts';
import type { ServerProcess } from '../support/server-process.ts';
import type { Command } from './cases.ts';

export interface Measured {
  /** The beginning of the replies. */
  readonly replies: string;
  readonly tickMs: number;
}

const LAST = 'the end of the replies';

const KEPT_CHARACTERS = 262_144;

async function connected({ port }: ServerProcess): Promise<Socket> {
  const socket = connect(port, '127.0.0.1').setNoDelay(true).setEncoding('latin1');
  await once(socket, 'connect');
  return socket;
}

/** Rejects if the server closes the connection. */
export async function send(server: ServerProcess, commands: readonly Command[]): Promise<string> {
  const socket = await connected(server);
  const bulk = (word: string): string => `$${word.length}\r\n${word}\r\n`;
  const request = [...commands, ['PING', LAST]].map((words) => `*${words.length}\r\n${words.map(bulk).join('')}`);
  socket.write(request.join(''), 'latin1');
  let replies = '';
  let tail = '';
  for await (const chunk of socket as AsyncIterable<string>) {
    if (replies.length < KEPT_CHARACTERS) replies += chunk;
    tail = (tail + chunk.slice(-100)).slice(-100);
    if (tail.endsWith(bulk(LAST))) return replies.replace(bulk(LAST), '');
  }
  throw new Error('the server closed the connection');
}

/** Requires: the server was started with `PROBE_FLAGS`. */
export async function measure(server: ServerProcess, commands: readonly Command[]): Promise<Measured> {
  await ticksOf(server);
  const replies = await send(server, commands);
  return { replies, tickMs: Math.round((await ticksOf(server)).longestMs) };
}

export function errorIn(replies: string): string | undefined {
  return /(?:^|\r\n)-([^\r]{0,200})/.exec(replies)?.[1];
}
