/** Refuses the commands that add data while the disks are full. As above `maxmemory`, those that only remove data may run. */

import type { Args } from '../commands/args.ts';
import { ErrorReply } from '../commands/reply.ts';
import { keyIndexes } from '../commands/table.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import { slotOfRow } from '../keyspace/rows/row-name.ts';
import { rowNameOf } from '../keyspace/rows/row-namer.ts';
import type { AnyCommand, Client } from './client.ts';
import type { NodeServices } from './node-services.ts';

export function refusedWrites(reason: string): string {
  return `MISCONF Kvorum is currently refusing writes: ${reason}`;
}

/** These lack the flag `denyoom`, but have an index built. */
const BUILDS_INDEX = /^ft\._?(?:create|alter)(?:ifnx)?$/;

function addsData({ flags, name }: AnyCommand): boolean {
  return flags.includes('denyoom') || BUILDS_INDEX.test(name);
}

export class DiskRoom {
  private readonly server: Pick<NodeServices, 'rows' | 'fullReplicas'> & { readonly keyspace: Keyspace };

  constructor(server: DiskRoom['server']) {
    this.server = server;
  }

  /** Returns the error for a command that may add data where there is no room. For EXEC it checks the queue. */
  refusal(client: Client, command: AnyCommand, args: Args): ErrorReply | undefined {
    const { keyspace, fullReplicas } = this.server;
    if (!keyspace.store.isFull && fullReplicas?.isAny !== true) return undefined;
    for (const each of command.runs === 'queue' ? (client.queue ?? []) : [{ command, args }]) {
      const reason = addsData(each.command) ? this.whyNoRoom(client, each.command, each.args) : undefined;
      if (reason !== undefined) return new ErrorReply(refusedWrites(reason));
    }
    return undefined;
  }

  private whyNoRoom(client: Client, command: AnyCommand, args: Args): string | undefined {
    const { keyspace, rows, fullReplicas } = this.server;
    if (rows?.isShared !== true) return keyspace.store.isFull ? 'the disk is full' : undefined;
    // Shared rows are written by their replicas, so this node's own disk does not decide.
    if (fullReplicas === undefined) return undefined;
    const keys = keyIndexes(command, args).flatMap((i) => (i < args.count ? [args.at(i)] : []));
    const names = keys.length === 0 ? [undefined] : keys.map((key) => rowNameOf(client.database, key, 0, key.length));
    for (const row of names) {
      const full = fullReplicas.closing(
        row === undefined ? undefined : slotOfRow(row),
        rows.levels.isWeakFor(client, row),
      );
      if (full.length > 0) return `the disk is full at ${full.join(', ')}; delete keys to make room`;
    }
    return undefined;
  }
}
