/**
 * Deletes expired rows, and the garbage of large collections and linked rows.
 *
 * A member deletes rows only through their registers. If it expired a stale copy on its own, the deletion would get a
 * new version, and win over everything that was written while the member was down.
 */

import { hzInterval } from '../../config/hz.ts';
import type { Kernel } from '../../kernel/kernel.ts';
import { defineModule, type PartsOf } from '../../kernel/module.ts';
import { ClusterExpiry } from '../../repl/replica/cluster-expiry.ts';
import type { TopologyKeeper } from '../../repl/topology/topology-keeper.ts';
import { SWEPT_SLOTS } from '../../dispatch/link-control.ts';
import { ChangeOf } from '../../repl/coordinator/row-tasks.ts';
import type { JobSpec } from '../../util/jobs.ts';
import { coordinatorModule } from '../coordinator.ts';
import { memberModule } from '../member/module.ts';
import { Sweeper } from './sweeper.ts';

const JOB: JobSpec = { name: 'expiry', priority: 'high' };

export const expiryModule = defineModule({
  name: 'expiry',
  needs: { member: memberModule, coordinator: coordinatorModule },
  create(kernel, needs) {
    const { jobs, config, server, cluster } = kernel;
    const maySweep = (): boolean => sweeper.maySweep && !server.following.isOn;
    const replicated =
      cluster && needs.coordinator && newClusterExpiry(kernel, cluster.keeper, needs.coordinator, maySweep);
    const sweeper: Sweeper = new Sweeper(server, () => (cluster?.keeper.isShared === true ? replicated : undefined));
    jobs.every({ ...JOB, intervalMs: hzInterval(config) }, (job) => sweeper.sweep(jobs, job));
    return {};
  },
});

function newClusterExpiry(
  { env, engine, state, server, hooks, jobs }: Kernel,
  keeper: TopologyKeeper,
  { coordinator, forwarder }: PartsOf<typeof coordinatorModule>,
  maySweep: () => boolean,
): ClusterExpiry {
  const inMs = (timeoutMs: number): number => coordinator.nowMs() + timeoutMs;
  const expiry = new ClusterExpiry({
    store: engine,
    state,
    view: keeper,
    leaseholderOf: (slot) => forwarder.leases?.leaseholderOf(slot),
    change: (row, change, timeoutMs, done) =>
      coordinator.submit(row, new ChangeOf(change, done, 'here'), inMs(timeoutMs)),
    changeHead: (row, change, timeoutMs, done) => coordinator.changeHead(row, change, inMs(timeoutMs), done),
    rest: (workedMs) => jobs.pace(JOB, workedMs).then(maySweep),
    nowMs: () => env.clock.wallMs(),
    onExpired: (row) => {
      server.keyspace.expiredRows++;
      server.keyspace.onExpired.emit(Buffer.from(row, 'latin1'));
    },
    onExpiredFields: (row, fields, isGone) => {
      server.keyspace.expiredFields += fields.length;
      server.keyspace.onExpiredFields.emit(Buffer.from(row, 'latin1'), fields, isGone);
    },
  });
  hooks.provide(SWEPT_SLOTS, (slot) => expiry.sweeps(slot));
  return expiry;
}
