/** Where shared values (shared-value.ts) are stored: each is a string in the system database. */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { hook } from '../../util/hooks.ts';
import type { Client } from '../client.ts';

export interface Stored {
  /** The version of the last change, or zero if there is none. */
  readonly modified: Version;
  /** Undefined if the key does not exist. */
  readonly bytes: Uint8Array | undefined;
}

/** Returns its argument to leave the key unchanged, and undefined to delete it. It must not throw. */
export type StoredChange = (bytes: Uint8Array | undefined, isRepeated: boolean) => Uint8Array | undefined;

/** In a cluster, each value is one register. */
export interface SharedRegisters {
  /** False while this node is the only member, and so writes its keys directly. */
  readonly isShared: boolean;
  /** Whether the client has asked for a level at which it may see outdated data. */
  acceptsStale(client: Client, row: RowName): boolean;
  /** Resolves to undefined if too few replicas answer. */
  read(row: RowName, options: { readonly mayBeStale: boolean }): Promise<Stored | undefined>;
  /** Resolves to the bytes after the change. Rejects with a `CommandError`. */
  change(row: RowName, change: StoredChange): Promise<Stored['bytes']>;
  /** Asks the reachable nodes to read the announced values again, and waits a short time for them. */
  announce(): Promise<unknown>;
}

export const SHARED_REGISTERS = hook<SharedRegisters>('shared registers', 'cluster');
