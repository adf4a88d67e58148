/** A connection on which all text is Latin-1, so that any bytes can be compared, and an error reply fails the test. */

import assert from 'node:assert/strict';
import { RawClient } from '../support/raw-client.ts';
import { RespError, RespSimple } from '../support/resp-decoder.ts';

/** A string is split at its spaces. */
export type Line = string | readonly string[];

export interface Session {
  readonly run: (line: Line) => Promise<unknown>;
  /** Like `run`, but it returns an error reply as a `RespError`. */
  readonly attempt: (line: Line) => Promise<unknown>;
}

function plain(reply: unknown): unknown {
  if (reply instanceof Buffer) return reply.toString('latin1');
  if (reply instanceof RespSimple) return reply.text;
  return Array.isArray(reply) ? reply.map(plain) : reply;
}

export async function inSession<T>(
  { port }: { readonly port: number },
  work: (session: Session) => Promise<T>,
): Promise<T> {
  const client = await RawClient.connect({ port, bulk: 'buffer' });
  const attempt = async (line: Line): Promise<unknown> => {
    const words = typeof line === 'string' ? line.split(' ') : line;
    return plain((await client.pipeline([words.map((word) => Buffer.from(word, 'latin1'))]))[0]);
  };
  const run = async (line: Line): Promise<unknown> => {
    const reply = await attempt(line);
    if (reply instanceof RespError) assert.fail(`${String(line).slice(0, 100)}: ${reply.message}`);
    return reply;
  };
  return work({ run, attempt }).finally(() => client.close());
}

/** Returns the last reply. */
export function runAll(server: { readonly port: number }, lines: readonly Line[]): Promise<unknown> {
  return inSession(server, async ({ run }) => {
    let reply: unknown;
    for (const line of lines) reply = await run(line);
    return reply;
  });
}
