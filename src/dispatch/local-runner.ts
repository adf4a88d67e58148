/** Lets the parts of a server run commands of their own through the dispatcher, which is built after them. */

import type { Args } from '../commands/args.ts';
import type { Reply } from '../commands/reply.ts';
import { hook } from '../util/hooks.ts';
import type { Client } from './client.ts';

export interface LocalRunner {
  /** Runs a command without the checks that a client's request passes. */
  run(client: Client, words: Args): Promise<Reply>;
  /** Deletes keys of the indexed database on behalf of a client. */
  deleteIndexed(client: Client, keys: readonly Uint8Array[]): Promise<Reply>;
}

export const LOCAL_RUNNER = hook<LocalRunner>('local runner', 'node');
