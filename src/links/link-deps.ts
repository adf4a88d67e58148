/** The parts of a node's links that all its peers share. links.ts creates them. */

import type { HostPort } from '../config/cluster-options.ts';
import type { KeyspaceState } from '../keyspace/rows/keyspace-state.ts';
import type { LinkedRows } from './linked-rows.ts';
import type { Server } from '../dispatch/server-state.ts';
import type { Beat } from './centre-record.ts';
import type { Channel } from './channel.ts';
import type { Greetings } from './greetings.ts';
import type { RecordStore } from './record-store.ts';
import type { Site } from './site.ts';
import type { UnsentRows } from './unsent-rows.ts';

export interface LinkDeps {
  readonly server: Server;
  readonly state: KeyspaceState;
  readonly site: Site;
  readonly records: RecordStore;
  readonly greetings: Greetings;
  readonly rows: LinkedRows;
  readonly unsent: UnsentRows;
  /** Rejects like `Channel.open`. */
  dial(address: HostPort): Promise<Channel>;
  /**
   * Resolves to a beat of this centre once the rows that this node has read or merged so far are safe from a power
   * failure. Otherwise a peer could keep an addition that its origin forgets, or clear the mark of a row that is lost.
   */
  secure(): Promise<Beat>;
}
