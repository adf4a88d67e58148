import { CommandError } from '../commands/errors.ts';
import { ErrorReply } from '../commands/reply.ts';
import { EngineError, isStorageError } from '../engine/engine-error.ts';
import type { Log } from '../env/env.ts';
import { refusedWrites } from './disk-room.ts';

/** The error reply for what a handler or the store threw. Throws anything else again, which ends the process. */
export function errorReplyOf(thrown: unknown, log: Log): ErrorReply {
  if (thrown instanceof CommandError) return thrown.reply;
  if (thrown instanceof EngineError && (thrown.code === 'refused' || thrown.code === 'closed')) {
    return new ErrorReply(refusedWrites(thrown.message));
  }
  if (isStorageError(thrown)) {
    log.error('a command failed with a disk error', { code: thrown.code, cause: thrown.message });
    return new ErrorReply(`ERR the data cannot be read or written: ${thrown.message}`);
  }
  throw thrown;
}
