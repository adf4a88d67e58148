/**
 * The streams that a client of any node has lately watched.
 *
 * As in Redis, consumer group commands should not make a WATCH fail, so they should keep their stream's modification
 * version. But then they cannot be found in the stream's lineage after a failure (repl/lineage/traceable.ts). Few streams
 * are ever watched, so those are announced to all members, and only they keep their version. Such a write runs as a
 * transaction, whose outcome does not depend on the versions of its keys.
 */

import type { Peers } from '../cluster/peers.ts';
import { method } from '../cluster/rpc.ts';
import { wire } from '../util/wire.ts';
import { type Clock, monotonicMs } from '../env/env.ts';
import { rowType } from '../keyspace/rows/head.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { modifiedOf } from '../keyspace/state/given-rows.ts';
import { equalVersions, type Version } from '../keyspace/versions/version.ts';
import type { AnyCommand } from '../dispatch/client.ts';

const KEPT_MS = 600_000;

/** A stream is announced again after this long, for members that have started meanwhile. */
const ANNOUNCED_MS = 1_000;

const MAX_STREAMS = 10_000;

export const WATCHED_STREAMS = method({
  name: 'WATCHED_STREAMS',
  number: 45,
  tag: 5,
  since: 'c29f7863',
  needs: 'hedging',
  route: "client's node → all",
  purpose: 'name streams whose versions consumer group commands must keep',
  request: wire.list(wire.name),
  answer: wire.nothing,
});

export class WatchedStreams {
  private readonly clock: Clock;
  /** When each stream was last announced, oldest first. */
  private readonly streams = new Map<RowName, number>();
  private readonly isReplicated: (row: RowName) => boolean;
  private tellAll: ((rows: readonly RowName[]) => Promise<unknown>) | undefined = undefined;

  /** `isReplicated` returns whether a key has several replicas. Otherwise no outcome can be found anyway. */
  constructor(clock: Clock, isReplicated = (_row: RowName): boolean => false) {
    this.clock = clock;
    this.isReplicated = isReplicated;
  }

  serve(peers: Peers): void {
    peers.serve(WATCHED_STREAMS, (rows) => {
      for (const row of rows) this.add(row);
      return null;
    });
    this.tellAll = (rows) => peers.askEach([peers.self, ...peers.others()], WATCHED_STREAMS, rows, { untilLate: true });
  }

  has(row: RowName, withinMs = KEPT_MS): boolean {
    const atMs = this.streams.size === 0 ? undefined : this.streams.get(row);
    return atMs !== undefined && monotonicMs(this.clock) - atMs < withinMs;
  }

  /** Whether a write that turns `before` into `after` under this ballot must be discarded, and run as a transaction. */
  needsTransaction(
    row: RowName,
    before: Uint8Array | undefined,
    after: Uint8Array | undefined,
    ballot: Version,
  ): boolean {
    if (after === before || after?.[1] !== rowType.STREAM) return false;
    return !equalVersions(modifiedOf(after), ballot) && this.isReplicated(row);
  }

  /** Whether the command is likely to need a transaction, so that a pipeline of such commands should share one. */
  expectsTransaction(row: RowName, { isUnseen }: Pick<AnyCommand, 'isUnseen'>): boolean {
    return isUnseen === true && this.has(row) && this.isReplicated(row);
  }

  /** Announces the streams among these keys. Resolves to those whose versions may have changed until then. */
  async announce(states: ReadonlyMap<RowName, Uint8Array | undefined>): Promise<RowName[]> {
    const rows = [...states.keys()].filter(
      (row) => states.get(row)?.[1] === rowType.STREAM && !this.has(row, ANNOUNCED_MS),
    );
    if (rows.length > 0) await this.tellAll?.(rows);
    return rows;
  }

  add(row: RowName): void {
    const { streams } = this;
    streams.delete(row);
    streams.set(row, monotonicMs(this.clock));
    if (streams.size > MAX_STREAMS) streams.delete(streams.keys().next().value as RowName);
  }
}
