/** Collects the state of all members for the console's overview, and diagnoses it with the rules of `kvorum status`. */

import { bytesOf, textOf } from '../util/bytes.ts';
import { oneLine } from '../util/one-line.ts';
import { messageOf } from '../env/env.ts';
import type { Answer } from '../tools/ask-server.ts';
import { findingsOf } from '../tools/status/findings.ts';
import {
  fieldsIn,
  hasUntagged,
  hotKeysIn,
  infoCommand,
  isThere,
  mapsIn,
  type Member,
  membersIn,
  type NodeFacts,
  slowCommandsIn,
  untaggedIn,
} from '../tools/status/node-facts.ts';
import { survivalLines } from '../tools/status/survival.ts';
import type { Batch, Status, Value } from './api.ts';
import { isFailure } from './console-session.ts';
import { httpStatus, Refusal } from './refusal.ts';

/** The part of the slow log that is diagnosed. It is short because an open page asks every few seconds. */
const SLOW = { count: 16, seconds: 60 };

const NODE_COMMANDS = [
  ['LATENCY', 'HISTOGRAM'],
  ['CLUSTER', 'INFO'],
  ['SLOWLOG', 'GET', String(SLOW.count), 'BLOCKING'],
  ['KV.HOTKEYS'],
];

export interface StatusSource {
  /** The address that is shown for a standalone server. */
  readonly address: string;
  readonly nowMs: number;
  run(batch: Batch): Promise<readonly Value[]>;
}

/** Throws `Refusal` if the user may not list the members. */
export async function collectStatus(source: StatusSource): Promise<Status> {
  const [listed, clusterInfo] = await source.run({ commands: [['KV.MEMBERS'], ['CLUSTER', 'INFO']] });
  if (isFailure(listed) && listed.error.startsWith('NOPERM')) throw new Refusal(httpStatus.FORBIDDEN, listed.error);
  const maps = mapsIn(answerOf(listed));
  const members = membersIn(answerOf(listed));
  const reports = await Promise.all(
    members.length === 0
      ? [askNode(source, undefined, {})]
      : members.map((member, i) => askNode(source, member, { member: Number(maps[i]?.get('number')) })),
  );
  const cluster = fieldsIn(members.length === 0 ? '' : answerOf(clusterInfo));
  const nodes = reports.map(({ facts }) => facts);
  return {
    cluster: Object.fromEntries(cluster),
    nodes: reports.map(({ facts: { address, info, failure }, latency }, i) => ({
      member: Object.fromEntries(maps[i] ?? []),
      address,
      info: Object.fromEntries(info),
      latency,
      failure,
    })),
    survival: survivalLines({ cluster, nodes }),
    findings: findingsOf({ cluster, nodes }, source.nowMs).map((each) => ({ ...each, what: oneLine(each.what) })),
  };
}

async function askNode(
  source: StatusSource,
  member: Member | undefined,
  at: Pick<Batch, 'member'>,
): Promise<{ facts: NodeFacts; latency: Value }> {
  const run = (commands: Batch['commands']): Promise<readonly Value[]> =>
    source.run({ ...at, commands }).catch((error: unknown) => [{ error: messageOf(error) }]);
  const [info, latency = null, clusterInfo, slow, hot] = await run([infoCommand(member), ...NODE_COMMANDS]);
  const fields = fieldsIn(answerOf(info));
  const [untagged] = hasUntagged(fields) ? await run([['KV.UNTAGGED']]) : [];
  const isGone = member !== undefined && !isThere({ member });
  const refusal = isFailure(info) ? info.error : undefined;
  const facts: NodeFacts = {
    address: member?.address ?? source.address,
    member,
    info: fields,
    clusterState: fieldsIn(answerOf(clusterInfo)).get('cluster_state'),
    contact: refusal === undefined ? 'answers' : isGone ? 'absent' : 'refuses',
    failure: refusal !== undefined && isGone ? `it is ${absence(member)}` : refusal,
    slowReaders: [],
    ...slowCommandsIn(answerOf(slow), source.nowMs, SLOW),
    hotKeys: hotKeysIn(answerOf(hot)),
    untagged: untaggedIn(answerOf(untagged)),
  };
  return { facts, latency };
}

function absence({ status }: Member): string {
  return status === 'alive' ? 'unreachable' : status;
}

/** A command that has failed counts as an empty reply, so that the user sees all that the ACL permits. */
function answerOf(value: Value | undefined): Answer {
  if (value === undefined || isFailure(value)) return '';
  if (typeof value === 'string') return textOf(bytesOf(value));
  if (value === null || typeof value === 'number') return value;
  return 'part' in value ? answerOf(value.part) : value.map(answerOf);
}
