/**
 * A key is *plain* if a write of it stores what the command says and does nothing else. Only then may a command take a
 * shortcut: a SET without a view (row-handler.ts), or a chained batch (pipeline/chain-node.ts). A feature that adds
 * to a write must be named here.
 */

import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import type { Args } from '../commands/args.ts';
import type { NotifyFeed } from '../dispatch/pubsub/notify-feed.ts';

interface WritingServer {
  readonly keyspace: Pick<Keyspace, 'linkedKeys'>;
  readonly notify: Pick<NotifyFeed, 'isActive'>;
}

/**
 * Whether the key in argument 1 is plain or, without `args`, whether every key is. `storesAsWritten` says that no policy
 * gives a default TTL or keeps siblings.
 */
export function isPlainKey({ keyspace, notify }: WritingServer, storesAsWritten: boolean, args?: Args): boolean {
  if (!storesAsWritten || notify.isActive) return false;
  const { linkedKeys } = keyspace;
  if (args === undefined) return !linkedKeys.isOn;
  return !linkedKeys.coversKey(args.bytes, args.starts[1] as number, args.ends[1] as number);
}
