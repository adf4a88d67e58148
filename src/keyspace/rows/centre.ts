/**
 * What the commands of this node know about their centre: its identity, the centres that it is linked with, and the
 * floor below which the metadata of linked keys is removed. The centre keeps all of this in one system row
 * (links/centre-record.ts), and each node holds a copy, which may be a moment behind.
 */

import { Miss } from './miss.ts';
import { hook, type Hooked, type Hooks } from '../../util/hooks.ts';

/** The identity of a centre: a random u32, never 0. */
export type CentreId = number;

export interface CentreFacts {
  readonly id: CentreId;
  /** The centres for which a change of a linked key is marked as unsent. */
  readonly peers: readonly CentreId[];
  /** A state is merged only if its sender had agreed to this stamp before it read the state. */
  readonly floor: number;
  /** The highest floor that every node of this centre enforces. Entries that were cut up to it may be removed. */
  readonly garbageFloor: number;
}

/** Reads the centre's row, or creates it, and sets `Centre.known`. */
export const CENTRE_LOADER = hook<() => Promise<unknown>>('centre loader', 'node');

export class Centre {
  /** Undefined until this node has read the centre's row. */
  known: CentreFacts | undefined = undefined;
  private readonly loader: Hooked<() => Promise<unknown>>;

  constructor(hooks: Hooks) {
    this.loader = hooks.use(CENTRE_LOADER);
  }

  /** A keyspace outside a node has no links, and is a centre of its own. */
  async load(): Promise<void> {
    const { provider } = this.loader;
    if (provider === undefined) this.known = { id: 1, peers: [], floor: 0, garbageFloor: 0 };
    else await provider();
  }

  /** Throws `Miss` until the centre's row has been read. Requires: the feature `linked` is on. */
  current(): CentreFacts {
    if (this.known === undefined) throw new Miss(() => this.load());
    return this.known;
  }

  get garbageFloor(): number {
    return this.known?.garbageFloor ?? 0;
  }

  /**
   * Whether a state from this centre may be merged now. A state that was read before its sender had agreed to the floor
   * may contain an entry whose cut has been removed here, and would bring it back. Throws `Miss`.
   */
  admits(from: CentreId, agreed: number): boolean {
    const { peers, floor } = this.current();
    return peers.includes(from) && agreed >= floor;
  }
}
