/** Reports on anti-entropy, the purge and damaged tables together, for KV.REPAIR and INFO. */

import { monotonicMs } from '../env/env.ts';
import type { ClusterKernel } from '../kernel/kernel.ts';
import { defineClusterModule, type PartsOf } from '../kernel/module.ts';
import type { AntiEntropy } from '../repl/repair/anti-entropy.ts';
import { RANGE_SLOTS } from '../repl/repair/range-table.ts';
import type { RepairReport } from '../repl/repair/repair-control.ts';
import { REPAIR_CONTROL } from '../dispatch/node-services.ts';
import { handoffModule } from './handoff.ts';
import { purgeModule } from './purge/module.ts';
import { recoveryModule } from './recovery.ts';
import { repairModule } from './repair.ts';
import { replicaModule } from './replica.ts';

export const repairControlModule = defineClusterModule({
  name: 'repair-control',
  needs: {
    replica: replicaModule,
    handoff: handoffModule,
    repair: repairModule,
    purge: purgeModule,
    recovery: recoveryModule,
  },
  create(kernel, needs) {
    const { entropy, builder, rowsToCopy } = needs.repair;
    const { gone, purge } = needs.purge;
    kernel.hooks.provide(REPAIR_CONTROL, {
      report: () => reportOf(kernel, entropy, needs.purge),
      begin: (slots) => entropy.request(slots),
      cancel: () => entropy.ranges.cancelRequest(),
      pause: (isPaused) => entropy.pause(isPaused),
      metrics: () => ({
        rowsToCopy: rowsToCopy(),
        slotsToCompare: entropy.slotsToCompare,
        ...entropy.counts,
        hintsWaiting: needs.handoff.hints.waiting,
        comparisonAgeSeconds: Math.floor(entropy.oldestMs / 1000),
        rowsDiffered: entropy.ranges.counts.rowsDiffered,
        rowsPurged: gone.removedRows,
        treesToBuild: builder.missing,
        tombstones: needs.replica.trees.deletedRows,
        tablesHealed: needs.recovery.damage.healed,
        // 0 means that the purge waits for no member.
        purgeWaitsForMember: purge.waitsFor[0]?.member ?? 0,
      }),
    });
    return {};
  },
});

function reportOf(
  { env, keeper }: ClusterKernel,
  entropy: AntiEntropy,
  { gone, purge }: PartsOf<typeof purgeModule>,
): RepairReport {
  const { ranges } = entropy;
  const nowMs = monotonicMs(env.clock);
  const { progress } = ranges;
  const elapsedMs = nowMs - (progress?.sinceMs ?? nowMs);
  return {
    isPaused: entropy.isPaused,
    oldestMs: entropy.oldestMs,
    asked:
      progress === undefined
        ? undefined
        : {
            done: progress.done,
            total: progress.total,
            elapsedMs,
            leftMs: progress.done === 0 ? undefined : (elapsedMs / progress.done) * (progress.total - progress.done),
          },
    rowsDiffered: ranges.counts.rowsDiffered,
    rowsBrought: entropy.counts.rowsBrought,
    rowsPurged: gone.removedRows,
    purgeWaitsFor: purge.waitsFor.map(({ member, why }) => `${keeper.nameOf(member)} ${why}`),
    ranges: ranges
      .status((id) => keeper.isHealthy(id))
      .map(({ from, comparedMs, rowsDiffered, waitsFor }) => ({
        slots: { from, end: from + RANGE_SLOTS },
        ageMs: comparedMs === undefined ? undefined : nowMs - comparedMs,
        rowsDiffered,
        waitsFor: waitsFor.map(({ member, why }) => `${keeper.nameOf(member)} ${why}`),
      })),
  };
}
