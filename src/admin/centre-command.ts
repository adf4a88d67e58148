/** KV.FORGETCENTRE, with which the survivors declare data centres lost (repl/topology/centre-forget.ts). */

import type { Member } from '../cluster/member.ts';
import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { BooleanReply, MapReply, type Reply } from '../commands/reply.ts';
import { formatHostPort } from '../config/cluster-options.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { CentreReport } from '../repl/topology/centre-forget.ts';
import { facadeOf, topologyErrorReply } from './cluster.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { plainRow } from './server-row.ts';

function forgetCentre(_view: View, args: Args, context: ServerContext): Promise<Reply> {
  const mode = args.text(1).toLowerCase();
  if (mode !== 'dryrun' && mode !== 'confirm') {
    throw new CommandError('ERR syntax error: use KV.FORGETCENTRE DRYRUN|CONFIRM centre [centre ...]');
  }
  const names = Array.from({ length: args.count - 2 }, (_, i) => args.text(i + 2));
  const { centres } = facadeOf(context);
  const report = mode === 'dryrun' ? centres.dryRun(names) : centres.forget(names);
  return report.then((done) => replyOf(done, mode === 'dryrun'), topologyErrorReply);
}

function replyOf(report: CentreReport, isDryRun: boolean): Reply {
  const addresses = (members: readonly Member[]): Reply => members.map((member) => formatHostPort(member));
  return new MapReply([
    ['dry-run', new BooleanReply(isDryRun)],
    ['lost', addresses(report.lost)],
    ['survivors', addresses(report.survivors)],
    ['slots-stopped', report.slotsStopped],
    ['slots-at-risk', report.slotsAtRisk],
    ['slots-without-replica', report.slotsWithoutReplica],
    ['may-be-missing', missingText(report)],
  ]);
}

function missingText({ lost, slotsAtRisk, slotsWithoutReplica }: CentreReport): string {
  if (lost.length === 0) return 'nothing more: the members have been removed already';
  const parts = [
    slotsWithoutReplica > 0 ? `all keys of ${slotsWithoutReplica} slots` : '',
    slotsAtRisk > 0
      ? `in ${slotsAtRisk} slots, writes that had not reached a majority of the surviving replicas, which may leave transactions applied in part`
      : '',
    'writes below level quorum that only the lost nodes had',
  ];
  return parts.filter((part) => part !== '').join('; ');
}

export const centreCommand: ServerCommand = plainRow('cluster', {
  name: 'kv.forgetcentre',
  syntax: '(DRYRUN|CONFIRM) centre:s...',
  arity: -3,
  flags: ['admin', 'noscript', 'stale', 'no_async_loading'],
  since: '1.0.0',
  summary: 'Declares data centres lost, so that the surviving nodes serve all keys again.',
  complexity: 'O(N) for N members',
  run: forgetCentre,
});
