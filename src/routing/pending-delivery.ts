/**
 * Delivers the pending writes of a key by running the command KV.DELIVER at `quorum`. So the merge is an ordinary write:
 * it is forwarded, waits for locks, runs under leases and publishes keyspace events like any other.
 *
 * Three kinds of values are not merged, and go to the ledger instead: those that are older than a FLUSHALL or FLUSHDB,
 * those that a restored copy of this node's data has brought back after a purge, and those whose key has another type.
 */

import { Args } from '../commands/args.ts';
import { WRONG_TYPE } from '../commands/errors.ts';
import { ErrorReply, type Reply } from '../commands/reply.ts';
import type { Env } from '../env/env.ts';
import { rowType } from '../keyspace/rows/head.ts';
import { databaseOfHead, keyOfHead } from '../keyspace/rows/row-key.ts';
import { markRowOf, type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import { encodeRowState } from '../keyspace/state/row-state.ts';
import { EVERY_DATABASE } from '../keyspace/state/slot-marks.ts';
import { encodePending } from '../keyspace/versions/pending-siblings.ts';
import type { Sibling } from '../keyspace/versions/siblings.ts';
import {
  ceilingVersion,
  compareVersions,
  maxVersion,
  type Version,
  ZERO_VERSION,
} from '../keyspace/versions/version.ts';
import type { Coordinator, ReadOutcome } from '../repl/coordinator/coordinator.ts';
import type { Ledger } from '../repl/eventual/ledger.ts';
import type { Delivery } from '../repl/handoff/pending-writes.ts';
import { marksOf } from '../repl/replica/flush-core.ts';
import type { Client } from '../dispatch/client.ts';

const READ_TIMEOUT_MS = 2_000;

/** A refusal that is not for want of a majority is logged at most this often. */
const WARNING_INTERVAL_MS = 60_000;

export interface PendingDeliveryDeps {
  readonly env: Pick<Env, 'clock' | 'log'>;
  readonly coordinator: Pick<Coordinator, 'read' | 'nowMs'>;
  readonly ledger: Ledger;
  /** Resolves to a stamp up to which this node is known to have delivered the slot's writes, or to undefined. */
  deliveredUpTo(slot: number): Promise<number | undefined>;
  /** Returns a client without a connection, which has selected this physical database. */
  newClient(database: number): Client;
  run(client: Client, words: Args): Promise<Reply>;
}

export class PendingDelivery {
  private readonly deps: PendingDeliveryDeps;
  private quietUntilMs = 0;

  constructor(deps: PendingDeliveryDeps) {
    this.deps = deps;
  }

  /** Resolves to the row's version once the writes need no further delivery, or to undefined if they do. */
  async deliver({ row, pending, isLate }: Delivery): Promise<Version | undefined> {
    const { deps } = this;
    const head = Buffer.from(row, 'latin1');
    const database = databaseOfHead(head);
    const obsolete = isLate ? await this.obsoleteUpTo(slotOfRow(row), database) : ZERO_VERSION;
    if (obsolete === undefined) return undefined;
    const { values } = pending.siblings;
    const kept = values.filter(({ dot }) => compareVersions(dot, obsolete) > 0);
    const payload = encodePending({ ...pending, siblings: { ...pending.siblings, values: kept } });
    const client = deps.newClient(database);
    const reply = await deps.run(client, Args.of('kv.deliver', keyOfHead(head), payload));
    const error = reply instanceof ErrorReply ? reply.message : undefined;
    if (error !== undefined && error !== WRONG_TYPE) {
      if (!/^(NOQUORUM|UNCERTAIN)/.test(error)) this.warn('pending writes to a key were refused, and are kept', error);
      return undefined;
    }
    if (error !== undefined) this.warn('discarded pending writes to a key that is no string; see KV.LEDGER', error);
    const version = client.cluster.lastWrites().get(row) ?? pending.newest;
    for (const sibling of values)
      if (error !== undefined || !kept.includes(sibling)) this.discard(row, sibling, version);
    return version;
  }

  /** Returns the version up to which values must not be merged, or undefined if that cannot be found out now. */
  private async obsoleteUpTo(slot: number, database: number): Promise<Version | undefined> {
    const { coordinator, deliveredUpTo } = this.deps;
    const [read, delivered] = await Promise.all([
      new Promise<ReadOutcome>((resolve) =>
        coordinator.read(markRowOf(slot), 'whole', coordinator.nowMs() + READ_TIMEOUT_MS, resolve),
      ),
      deliveredUpTo(slot),
    ]);
    if (read.kind !== 'done' || delivered === undefined) return undefined;
    return marksOf(read.state)
      .filter((each) => each.database === database || each.database === EVERY_DATABASE)
      .reduce((highest, { mark }) => maxVersion(highest, mark), ceilingVersion(delivered));
  }

  private discard(row: RowName, { dot, value }: Sibling, newer: Version): void {
    const { env, ledger } = this.deps;
    const state = encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified: dot, value });
    ledger.add({ row, version: dot, newer, level: 'pending', atMs: env.clock.wallMs(), state });
  }

  private warn(message: string, reason: string): void {
    const { env, coordinator } = this.deps;
    if (coordinator.nowMs() < this.quietUntilMs) return;
    this.quietUntilMs = coordinator.nowMs() + WARNING_INTERVAL_MS;
    env.log.warn(message, { reason });
  }
}
