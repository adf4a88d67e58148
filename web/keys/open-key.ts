/** The key that the browser shows, as the views of its value use it. */

import { checked } from '../lib/replies.ts';
import type { KeyName } from '../lib/route.ts';
import { run } from '../lib/server.ts';
import type { Change } from './key-types.ts';

export interface OpenKey extends KeyName {
  /** The reply of MEMORY USAGE, or 0 if it is not known. */
  readonly bytes: number;
  readonly keepsSiblings: boolean;
  /** Makes a change, and then loads the key again. That gives the views a new `OpenKey`. */
  change(change: Change): Promise<void>;
}

/** Rejects with a message for the user if the change was not made. */
export async function applyChange(database: number, { commands, guard, declined }: Change): Promise<void> {
  const [first] = (await run(commands, { database, ...(guard && { guard }) })).map(checked);
  if (declined !== undefined && (first === 0 || first === null)) throw new Error(declined);
}
