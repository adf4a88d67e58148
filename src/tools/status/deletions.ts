/** What `kvorum status` says about deletions by prefix. Each node's INFO describes those of the whole cluster. */

import { counted } from '../tool.ts';
import { cli, type Finding, notice, problem } from './finding.ts';
import { type NodeFacts, numberIn } from './node-facts.ts';

export function ofDeletions({ address, info }: Pick<NodeFacts, 'address' | 'info'>): Finding[] {
  const running = numberIn(info, 'prefix_deletions_running');
  const failing = numberIn(info, 'prefix_deletions_failing');
  const command = `${cli(address)} KV.DELPREFIX STATUS`;
  if (failing > 0)
    return [problem(`${counted(failing, 'deletion')} by prefix cannot go on`, `${command} shows why; it is retried`)];
  if (running === 0) return [];
  const keys = counted(numberIn(info, 'prefix_deletions_keys'), 'key');
  return [
    notice(
      `${counted(running, 'deletion')} by prefix in progress: ${keys} deleted so far`,
      `wait; ${command} shows more`,
    ),
  ];
}
