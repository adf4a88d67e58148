import { CommandError } from '../commands/errors.ts';
import { type EngineError, isStorageError } from '../engine/engine-error.ts';
import type { DiskError } from '../env/env.ts';

/** Whether a command failed because of the state of the cluster or the disk, and not because of a bug. */
export function isCommandFailure(thrown: unknown): thrown is CommandError | EngineError | DiskError {
  return thrown instanceof CommandError || isStorageError(thrown);
}
