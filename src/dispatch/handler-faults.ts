/**
 * Keeps a handler from ending the process: by a bug, by a request or reply that is too large, or by running for ever.
 *
 * A handler only stages its changes, so it can fail without harm until its commit begins. Its staged changes may be
 * half done, however. So the whole command, EXEC or script is abandoned, and the client gets one error.
 */

import { AssertionError } from '../util/assert.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import type { Args } from '../commands/args.ts';
import { BulksReply } from '../commands/collections/bulks-reply.ts';
import { CommandError } from '../commands/errors.ts';
import { EntriesReply, MapReply, PairsReply, type Reply, SetReply } from '../commands/reply.ts';
import { EngineError } from '../engine/engine-error.ts';
import { DiskError, type Log } from '../env/env.ts';
import { budget, OutOfMemory, OverBudget, TOO_MUCH_WORK } from '../util/budget.ts';
import { WholeDatabase } from '../keyspace/rows/row-source.ts';
import { WholeWanted } from './scripts/script-wholes.ts';

export const INTERNAL_ERROR = 'ERR the command was abandoned after an internal error; see the server log';

const OVER_BUDGET = `ERR ${TOO_MUCH_WORK}; no data was changed`;

const SCRIPT_STOPPED = 'ERR the script ran for longer than busy-reply-threshold and was aborted; nothing was changed';

/** Ends a script that has run for too long. It is no error of the script, whose earlier writes would then stand. */
export class ScriptStopped extends Error {
  constructor() {
    super(SCRIPT_STOPPED);
  }
}

/** Callers handle these. A failed assertion of the engine or of a protocol ends the process, whose state is in doubt. */
const EXPECTED = [CommandError, AssertionError, EngineError, DiskError, DamagedError, WholeDatabase, WholeWanted];

/** Heap that a handler needs for each argument before it takes a step that the guard sees. */
const ARGUMENT_BYTES = 200;

/** The error of a whole command, EXEC or script that was abandoned. */
export class HandlerFault extends CommandError {}

/**
 * Logs an unexpected exception of a handler and returns a `HandlerFault` for it. Returns anything else unchanged.
 * Requires: the handler's commit has not begun, and will not.
 */
export function asFault(thrown: unknown, command: string, log: Log): unknown {
  // Misses and pauses are not errors.
  if (!(thrown instanceof Error) || EXPECTED.some((kind) => thrown instanceof kind)) return thrown;
  if (thrown instanceof ScriptStopped) return new HandlerFault(SCRIPT_STOPPED);
  if (thrown instanceof OutOfMemory) {
    log.warn('refused a command for lack of memory', { command, reason: thrown.message });
    return new HandlerFault(`OOM ${thrown.message}; no data was changed`);
  }
  if (thrown instanceof OverBudget) {
    log.warn('refused a command that needs too much processor time', { command });
    return new HandlerFault(OVER_BUDGET);
  }
  log.error('a command failed with an unexpected exception; this is a bug', { command, stack: thrown.stack });
  return new HandlerFault(INTERNAL_ERROR);
}

/** Checks the reply that a handler has promised, and rejects with a `HandlerFault` where `asFault` returns one. */
export async function guarded(promised: Promise<Reply>, command: string, log: Log): Promise<Reply> {
  try {
    const reply = await promised;
    checkReply(reply);
    return reply;
  } catch (thrown) {
    throw asFault(thrown, command, log);
  }
}

/** Whether this is the text of a `HandlerFault`. */
export function isFaultText(message: string): boolean {
  return [INTERNAL_ERROR, OVER_BUDGET, SCRIPT_STOPPED].includes(message) || message.startsWith('OOM ');
}

/** Throws `OutOfMemory` if the heap has no room for a handler with these arguments. */
export function checkArguments({ count }: Args): void {
  budget.reserve(count * ARGUMENT_BYTES);
}

/**
 * Returns the bytes of the strings in a reply, added to `earlierBytes`. Throws `OutOfMemory` if they are too many: a
 * short request can name one large value many times.
 */
export function checkReply(reply: Reply, earlierBytes = 0): number {
  const bytes = earlierBytes + bytesOf(reply);
  budget.checkReply(bytes);
  return bytes;
}

const NO_PARTS: readonly Reply[] = [];

function bytesOf(reply: Reply): number {
  if (typeof reply !== 'object' || reply === null) return 0;
  if (reply instanceof Uint8Array) return reply.length;
  if (reply instanceof BulksReply) return reply.byteLength;
  const parts = partsOf(reply);
  budget.step(parts.length);
  let bytes = 0;
  for (let i = 0; i < parts.length; i++) {
    const part = parts[i] as Reply;
    bytes += part instanceof Uint8Array ? part.length : bytesOf(part);
  }
  return bytes;
}

function partsOf(reply: Reply): readonly Reply[] {
  if (Array.isArray(reply)) return reply as readonly Reply[];
  if (reply instanceof SetReply) return reply.members;
  if (reply instanceof PairsReply) return reply.pairs;
  return reply instanceof MapReply || reply instanceof EntriesReply ? reply.entries : NO_PARTS;
}
