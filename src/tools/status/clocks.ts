/** What `kvorum status` says about clocks (docs/design/time.md). */

import { AGREEMENT_MS, FAR_AHEAD_MS } from '../../cluster/time-core.ts';
import { counted } from '../tool.ts';
import { type Finding, notice, problem } from './finding.ts';
import { type NodeFacts, numberIn } from './node-facts.ts';

/** The nodes are asked at once, but each may take some seconds to answer. */
const ASKING_MS = 10_000;

const SYNCHRONISE = 'synchronise it with NTP';

const UNITS = [
  ['day', 86_400_000],
  ['hour', 3_600_000],
  ['minute', 60_000],
  ['second', 1_000],
] as const;

export function ofClocks(nodes: readonly NodeFacts[]): Finding[] {
  const found = [...nodes.flatMap(ofClock), ...ofUncheckedClocks(nodes), ...ofLead(nodes)];
  // The shards of a machine have one clock.
  return [...new Map(found.map((finding) => [finding.what, finding])).values()];
}

function ofClock(node: NodeFacts): Finding[] {
  const { info } = node;
  const address = machineAddress(node);
  if (info.get('clock_state') === 'disputed') {
    return [
      problem(
        `${address} refuses clients: its clock and that of another node disagree, and too few nodes are up to tell which is right`,
        'compare the clocks and correct the wrong one, or start the missing nodes',
      ),
    ];
  }
  const found: Finding[] = [];
  const offsetMs = numberIn(info, 'clock_offset_ms');
  const isWrong = Math.abs(offsetMs) > AGREEMENT_MS;
  if (isWrong) {
    found.push(
      problem(
        `the clock of ${address} is ${durationText(offsetMs)} ${offsetMs > 0 ? 'ahead of' : 'behind'} the cluster's time`,
        `${SYNCHRONISE}; the node needs no restart`,
      ),
    );
  }
  const aheadMs = numberIn(info, 'stamp_ahead_ms');
  if (aheadMs > FAR_AHEAD_MS) {
    found.push(
      problem(
        `${address} stores no writes, because a wrong clock has put its timestamps ${durationText(aheadMs)} into the future`,
        `${isWrong ? 'correct its clock; it then' : 'it'} recovers as soon as all nodes run this release and none has preserve-downgrade yes`,
      ),
    );
  }
  return found;
}

/** Nodes that follow their own clocks, as earlier releases do, know of no offset. */
function ofUncheckedClocks(nodes: readonly NodeFacts[]): Finding[] {
  const timeOf = ({ info }: NodeFacts): number => numberIn(info, 'server_time_usec') / 1000;
  const timed = nodes.filter((node) => timeOf(node) > 0 && node.info.get('clock_state') !== 'disputed');
  const sorted = timed.toSorted((a, b) => timeOf(a) - timeOf(b));
  const [first, last] = [sorted[0], sorted.at(-1)];
  if (first === undefined || last === undefined || timeOf(last) - timeOf(first) <= ASKING_MS) return [];
  return [
    problem(
      `the clock of ${machineAddress(last)} is ${durationText(timeOf(last) - timeOf(first))} ahead of that of ${machineAddress(first)}`,
      `find the one that is wrong, and ${SYNCHRONISE}`,
    ),
  ];
}

function ofLead(nodes: readonly NodeFacts[]): Finding[] {
  const leadMs = nodes.reduce((most, { info }) => Math.max(most, numberIn(info, 'stamp_lead_ms')), 0);
  if (leadMs <= AGREEMENT_MS) return [];
  return [
    notice(
      `timestamps are ${durationText(leadMs)} ahead of the time, because a clock has gone back`,
      'nothing, unless you downgrade: an earlier release works only once stamp_lead_ms in INFO is 0',
    ),
  ];
}

function machineAddress({ address, member }: NodeFacts): string {
  return member?.machine?.address ?? address;
}

function durationText(signedMs: number): string {
  const ms = Math.abs(signedMs);
  const [unit, size] = UNITS.find(([, each]) => ms >= 2 * each) ?? [];
  return unit === undefined ? `${Math.round(ms / 100) / 10} seconds` : counted(Math.round(ms / size), unit);
}
