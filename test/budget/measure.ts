/** Sends requests to a server, and measures how much processor time its event loop spends while another client waits. */

import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { readThreadCpu } from '../../src/env/boot.ts';
import type { ServerProcess } from '../support/server-process.ts';
import type { Command } from './cases.ts';

export interface Measured {
  /** The beginning of the replies. */
  readonly replies: string;
  readonly waitedMs: number;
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

/**
 * A wait begins with a reading of the thread's processor time after a request was sent, and ends with the reading in
 * the reply. So it is never overstated, however late this process gets to run.
 */
async function longestWait(server: ServerProcess, isOver: () => boolean): Promise<number> {
  const socket = await connected(server);
  let longestMs = 0;
  let beforeMs = 0;
  const ask = (): void => {
    socket.write('INFO cpu\r\n');
    const cpu = readThreadCpu(server.pid, server.pid);
    beforeMs = cpu === undefined ? Infinity : (cpu.userUs + cpu.systemUs) / 1000;
  };
  ask();
  for await (const info of socket as AsyncIterable<string>) {
    const seconds = [...info.matchAll(/used_cpu_(?:sys|user)_main_thread:([\d.]+)/g)].map((match) => Number(match[1]));
    if (seconds.length !== 2) throw new Error(`unexpected reply to INFO: ${info}`);
    longestMs = Math.max(longestMs, seconds.reduce((sum, each) => sum + each * 1000, 0) - beforeMs);
    if (isOver()) return Math.round(longestMs);
    await sleep(2);
    ask();
  }
  throw new Error('the server closed the connection');
}

export async function measure(server: ServerProcess, commands: readonly Command[]): Promise<Measured> {
  let isOver = false;
  const [waitedMs, replies] = await Promise.all([
    longestWait(server, () => isOver),
    send(server, commands).finally(() => (isOver = true)),
  ]);
  return { replies, waitedMs };
}

export function errorIn(replies: string): string | undefined {
  return /(?:^|\r\n)-([^\r]{0,200})/.exec(replies)?.[1];
}
