/** Connects the pending writes to keys with siblings (docs/design/siblings.md) to the rest of the node. */

import type { Bus } from '../cluster/bus.ts';
import type { Engine } from '../engine/engine.ts';
import type { Env } from '../env/env.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { LevelRunner } from '../repl/eventual/level-runner.ts';
import type { Replica } from '../repl/replica/replica.ts';
import { PendingWrites } from '../repl/handoff/pending-writes.ts';
import { hasHealthyMajority } from '../repl/register/quorum.ts';
import type { Leaving } from '../repl/topology/leaving.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import { PendingDelivery } from '../run/cluster/pending-delivery.ts';
import { PendingRunner } from '../run/cluster/pending-run.ts';
import { standInFor } from '../run/no-connection.ts';
import type { Server } from '../run/server-state.ts';
import { must } from '../util/assert.ts';
import type { NodeRepair } from './cluster-repair.ts';

interface SiblingOptions {
  readonly env: Env;
  readonly engine: Engine;
  readonly server: Server;
  readonly keeper: TopologyKeeper;
  readonly bus: Bus;
}

/** The parts of the node's replication that pending writes use. */
interface Parts {
  readonly replica: Replica;
  readonly coordinator: Coordinator;
  readonly levelRunner: LevelRunner;
  readonly repair: NodeRepair;
  readonly pending: PendingWrites;
  readonly leaving: Leaving;
}

export function newPendingWrites({ env, engine, server, keeper }: SiblingOptions, rows: Parts): PendingWrites {
  const delivery = new PendingDelivery({
    env,
    coordinator: rows.coordinator,
    ledger: rows.levelRunner.ledger,
    deliveredUpTo: (slot) => rows.repair.late.deliveredUpTo(slot),
    // SWAPDB is refused in a cluster, so the physical database is the logical one.
    newClient: (database) => standInFor(server, { isResp3: false, database }),
    run: (client, words) =>
      must(server.rows, 'a cluster runs its commands through replication').runUncounted(client, words),
  });
  return new PendingWrites({
    env,
    store: engine,
    write: (batch) => rows.replica.remembered.writeLocalRecords(batch),
    hasMajority: (row) => hasMajority(keeper, row),
    isLeaving: () => rows.leaving.isOn,
    onWrite: () => rows.repair.weakWrites.announce(),
    deliver: async (due) => {
      const version = await delivery.deliver(due);
      return new Promise((resolve) => server.backups.afterMoment(() => resolve(version)));
    },
  });
}

export function newPendingRunner({ env, server, keeper, bus }: SiblingOptions, rows: Parts): PendingRunner {
  const isEarlier = (identity: string): boolean => bus.lastCapabilitiesOf(identity)?.has('sibling-merges') === false;
  return new PendingRunner({
    timers: env.timers,
    view: keeper,
    features: server.keyspace.features,
    levelRunner: rows.levelRunner,
    writes: rows.pending,
    hasMajority: (row) => hasMajority(keeper, row),
    hasEarlierRelease: () => keeper.topology?.members.some(({ identity }) => isEarlier(identity)) === true,
  });
}

function hasMajority(keeper: TopologyKeeper, row: RowName): boolean {
  return keeper.topology !== undefined && hasHealthyMajority(keeper, slotOfRow(row));
}
