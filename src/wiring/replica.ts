/** This node's copies of rows (repl/replica/), with their Merkle trees and the large values that arrive in parts. */

import { defineClusterModule } from '../kernel/module.ts';
import { slotOfRow, type RowName } from '../keyspace/rows/row-name.ts';
import { isLockedState, lockOfState } from '../keyspace/state/row-state.ts';
import { type Version, equalVersions } from '../keyspace/versions/version.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import { PHASE_TIMEOUT_MS } from '../repl/register/register-limits.ts';
import { sourcesOf } from '../repl/replica/delta-fetches.ts';
import { HashTrees } from '../repl/replica/hash-trees.ts';
import { Replica } from '../repl/replica/replica.ts';
import { RowCopies } from '../repl/replica/row-copies.ts';
import { UPLOAD } from '../repl/replica/upload-message.ts';
import { Uploads } from '../repl/replica/uploads.ts';
import { hook } from '../util/hooks.ts';
import { feedsModule, PENDING_ENTRIES } from './feeds.ts';
import { fullDisksModule } from './full-disks.ts';

/**
 * How long after a lock's deadline a replica that keeps an upload still waits for a reachable node to commit. No client
 * waits for the key then, and the transaction may have further values to upload over a slow link.
 */
const PATIENCE_MS = 600_000;

/** A replica that lacks a part of a row asks the coordinator to write the row again. */
export const COORDINATOR = hook<Coordinator>('coordinator', 'cluster');

export const replicaModule = defineClusterModule({
  name: 'replica',
  needs: { feeds: feedsModule, fullDisks: fullDisksModule },
  methods: [UPLOAD],
  create({ env, config, engine, state, identity, server, hooks, peers, keeper, boot, promisedBefore }, needs) {
    const { keyspace } = server;
    const coordinator = hooks.later(COORDINATOR);
    const uploads = new Uploads({
      env,
      store: engine,
      keyspace,
      votesOn: (slot, epoch) => replica.votesOn(slot, epoch),
      isUnlocked: (row, id) => isUnlocked(coordinator(), row, id),
    });
    const copies = new RowCopies({
      env,
      peers,
      uploads,
      store: engine,
      memory: keyspace.cells,
      limit: () => config.get('cluster-copy-threshold'),
      sources: (row) => sourcesOf(keeper, slotOfRow(row)),
      cellsAhead: (row, version) => keyspace.cellsAhead(row, version),
      endCellsAhead: (ahead) => keyspace.endCellsAhead(ahead),
      hasCellsAhead: (slot) => keyspace.hasCellsAhead(slot),
      settle: (row) => coordinator().repairByNoOpWrite(row),
    });
    copies.deltas.maxBytes = server.memoryPlan.otherCacheBytes;
    const replica: Replica = new Replica({
      values: engine,
      env,
      hooks,
      store: engine,
      state,
      hlc: identity.hlc,
      promisedBefore,
      view: keeper,
      cells: keyspace.cells,
      mayHaveLostWrites: boot.mayHaveLostWrites,
      awaitsRollCall: true,
      feed: needs.feeds.feed,
      copies,
      isClosed: (slot) => needs.fullDisks.full.closing(slot).length > 0,
    });
    hooks.provide(PENDING_ENTRIES, replica.journals);
    const trees = new HashTrees(state);
    state.listen(trees);
    trees.follow(keeper.isShared);
    keeper.onTopology(() => trees.follow(keeper.isShared));
    peers.serve(UPLOAD, (part, { epoch }) => uploads.answer(part, epoch));
    return {
      replica,
      copies,
      uploads,
      trees,
      /** Whether this node abstains on some slots until it has recovered writes that it may have lost. */
      isRecovering: () => replica.isUndecided || replica.recall.recoveringSlots > 0,
      async start() {
        await uploads.load();
        await copies.deltas.load(engine);
        await trees.load(engine, engine);
      },
      stop: () => uploads.close(),
      async close() {
        await replica.close();
        if (!keeper.isShared || engine.isFull || engine.refusal !== undefined) return;
        // If this fails, the next start rebuilds the trees.
        await trees.save(engine, engine, identity.hlc.next()).catch(() => undefined);
      },
    };
  },
});

/** Whether the transaction `id` no longer holds the row, so that its upload can be dropped. */
function isUnlocked(coordinator: Coordinator, row: RowName, id: Version): Promise<boolean> {
  return new Promise((resolve) => {
    coordinator.read(row, 'none', coordinator.nowMs() + PHASE_TIMEOUT_MS, (read) => {
      const lock = read.kind === 'done' && isLockedState(read.state) ? lockOfState(read.state) : undefined;
      const isLocked = lock !== undefined && equalVersions(lock.id, id);
      if (isLocked) coordinator.endLock(row, { ...lock, deadlineMs: lock.deadlineMs + PATIENCE_MS });
      resolve(read.kind === 'done' && !isLocked);
    });
  });
}
