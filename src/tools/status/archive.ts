/** What `kvorum status` says about the archive. The archiver reports its window to each node that it reaches. */

import { counted } from '../tool.ts';
import { type Finding, notice, problem } from './finding.ts';
import { type NodeFacts, numberIn } from './node-facts.ts';

const BEHIND_SECONDS = 60;

/** Even the largest archive is checked once an hour. */
const UNCHECKED_SECONDS = 7_200;

/** A gap cannot be mended, so it counts as a problem only while it is new. */
const NEW_GAP_MS = 86_400_000;

type Facts = Pick<NodeFacts, 'address' | 'info'>;

export function ofArchive(nodes: readonly Facts[], nowMs: number): Finding[] {
  const archived = nodes.filter(({ info }) => numberIn(info, 'archive_enabled') === 1);
  const [newest] = archived.toSorted(
    (a, b) => numberIn(b.info, 'archive_last_time') - numberIn(a.info, 'archive_last_time'),
  );
  if (newest === undefined) return [];
  const field = (name: string): number => numberIn(newest.info, `archive_${name}`);
  const time = (name: string): string =>
    `${new Date(1000 * field(name)).toISOString().replace('T', ' ').slice(0, 19)}Z`;
  const unreached = archived.filter(({ info }) => numberIn(info, 'archive_connected') === 0);
  const lag = `${field('lag_seconds')} s behind`;
  const look = 'see the output of kvorum backup --continuous';
  const found: Finding[] = [];
  if (unreached.length === archived.length) {
    const remedy = `start kvorum backup --continuous, or end archiving with kvorum backup --stop --server ${newest.address}`;
    found.push(problem(`no archiver is running, and the archive is ${lag}`, remedy));
  } else if (field('last_time') === 0)
    found.push(notice('the archive cannot restore any moment yet', `wait for its first bases; ${look}`));
  else if (field('lag_seconds') > BEHIND_SECONDS) found.push(problem(`the archive is ${lag}`, look));
  else if (unreached.length > 0)
    found.push(notice(`the archiver does not reach ${unreached.map(({ address }) => address).join(', ')}`, look));
  if (field('gaps') > 0) {
    // A node that has not taken part in a restore cannot tell that it caused the gap.
    const unplanned = archived
      .filter(({ info }) => numberIn(info, 'archive_last_gap_time') === field('last_gap_time'))
      .reduce(
        (least, { info }) => Math.min(least, Number(info.get('last_unplanned_gap_time') ?? least)),
        field('last_gap_time'),
      );
    const cause = unplanned < field('last_gap_time') ? ', and is that of a restore' : '';
    const report = nowMs - 1000 * unplanned < NEW_GAP_MS ? problem : notice;
    const what = `the archive has ${counted(field('gaps'), 'gap')}; the last ended at ${time('last_gap_time')}${cause}`;
    found.push(report(what, 'kvorum backup list TARGET shows the moments that cannot be restored'));
  }
  if (field('lost_files') > 0) {
    const report = nowMs - 1000 * field('last_loss_time') < NEW_GAP_MS ? problem : notice;
    const what = `the target of the archive has lost ${counted(field('lost_files'), 'file')}`;
    found.push(report(what, 'find out what removes them; kvorum backup list TARGET shows what can still be restored'));
  }
  if (field('last_check_time') > 0 && field('last_time') - field('last_check_time') > UNCHECKED_SECONDS)
    found.push(problem(`the archiver has failed to check its files since ${time('last_check_time')}`, look));
  if (field('last_time') > 0) {
    const what = `the archive reaches from ${time('first_time')} to ${time('last_time')}, ${lag}`;
    found.push(notice(what, 'kvorum restore TARGET --at TIME restores a moment'));
  }
  return found;
}
