/** Parses the changes that KV.REBALANCE PLAN and APPLY take. */

import { machineOf } from '../cluster/machines.ts';
import type { Member, MemberId } from '../cluster/member.ts';
import { MAX_SCATTER_WIDTH } from '../cluster/scatter.ts';
import { applyChanges, MAX_MEMBERS, MAX_REPLICAS, type Topology, type TopologyChange } from '../cluster/topology.ts';
import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { formatHostPort, parseWeight, shortText } from '../config/cluster-options.ts';
import { OptionError } from '../config/option.ts';
import type { LayoutChange } from '../repl/topology/steering-plans.ts';
import { unknownNode } from './cluster.ts';
import { integerOf, syntaxError } from './server-row.ts';

const WRONG_REPLICAS = `ERR the replication factor is a number from 1 to ${MAX_REPLICAS}`;
const WRONG_WIDTH = `ERR the scatter width is a number from 1 to ${MAX_SCATTER_WIDTH}, or 0 for no limit`;
const WRONG_SHARDS = 'ERR the number of shards is a positive integer';

/**
 * Parses the arguments after the subcommand. The returned topology is `current` plus the nodes of any ADD, which is
 * good only for planning. `strangers` are the ids that name no member, and whose changes are left out. Throws
 * `CommandError`.
 */
export function parseLayoutChange(
  args: Args,
  current: Topology,
  { mayAdd }: { readonly mayAdd: boolean },
): { readonly topology: Topology; readonly change: LayoutChange; readonly strangers: readonly string[] } {
  let { members } = current;
  let replicas: number | undefined;
  let scatterWidth: number | undefined;
  const changed = new Map<MemberId, LayoutChange['members'][number]>();
  const strangers: string[] = [];
  for (let at = 2; at < args.count;) {
    const word = args.upper(at);
    const left = args.count - at - 1;
    if (word === 'REPLICAS' && left >= 1) {
      replicas = integerOf(args, at + 1, WRONG_REPLICAS, 1, MAX_REPLICAS);
      at += 2;
    } else if (word === 'SCATTER-WIDTH' && left >= 1) {
      scatterWidth = integerOf(args, at + 1, WRONG_WIDTH, 0, MAX_SCATTER_WIDTH);
      at += 2;
    } else if ((word === 'WEIGHT' || word === 'RACK') && left >= 2) {
      const named = membersNamed(members, args.text(at + 1));
      const value = word === 'RACK' ? { rack: nameAt(args, at + 2) } : { weight: weightAt(args, at + 2) };
      if (named.length === 0) {
        const name = args.text(at + 1);
        // Only a request to drain it can be true of a member that is gone.
        if (!('weight' in value) || value.weight > 0 || !NODE_ID.test(name))
          throw unknownNode(name.slice(0, MAX_QUOTED));
        strangers.push(name);
      }
      for (const { id } of named) changed.set(id, { ...changed.get(id), id, ...value });
      at += 3;
    } else if (word === 'ADD' && left >= 1) {
      if (!mayAdd) throw new CommandError('ERR ADD is only for PLAN: use kvorum cluster add, or CLUSTER MEET');
      const address = args.text(at + 1);
      at += 2;
      const hasOption = (name: string): boolean => at + 1 < args.count && args.upper(at) === name;
      const dataCentre = hasOption('CENTRE') ? nameAt(args, (at += 2) - 1) : '';
      const shards = hasOption('SHARDS') ? integerOf(args, (at += 2) - 1, WRONG_SHARDS, 1, MAX_MEMBERS) : 1;
      if (members.length + shards > MAX_MEMBERS) {
        throw new CommandError(`ERR a cluster has at most ${MAX_MEMBERS} members`);
      }
      const id = current.nextId + members.length - current.members.length;
      members = members.concat(plannedMachine(id, { address, dataCentre, shards }));
    } else throw syntaxError();
  }
  const added = members.slice(current.members.length);
  const changes = added.map((member): TopologyChange => ({ kind: 'add-member', member }));
  if (added.some(({ machine }) => machine !== undefined) && !current.features.includes('machines')) {
    changes.push({ kind: 'add-feature', feature: 'machines' });
  }
  return {
    topology: applyChanges(current, changes),
    change: { replicas, scatterWidth, members: [...changed.values()] },
    strangers,
  };
}

/**
 * An id names one member, and an address all shards of a machine. A machine that replaces a dead one may have the same
 * address, which then means the newer of the two.
 */
function membersNamed(members: readonly Member[], name: string): Member[] {
  const member = members.findLast((each) => each.identity === name.toLowerCase() || formatHostPort(each) === name);
  if (member === undefined) return [];
  return formatHostPort(member) === name ? members.filter((each) => machineOf(each) === machineOf(member)) : [member];
}

const MAX_QUOTED = 128;
const NODE_ID = /^[\da-f]{40}$/i;

function plannedMachine(
  firstId: MemberId,
  { address, dataCentre, shards }: { address: string; dataCentre: string; shards: number },
): Member[] {
  const [, bracketed, plain, port] = /^(?:\[(.{1,255})\]|([^:]{1,255})):(\d{1,5})$/.exec(address) ?? [];
  const host = bracketed ?? plain;
  if (host === undefined) throw new CommandError('ERR the address of a new node is host:port');
  const identityOf = (id: MemberId): string => String(id).padStart(40, '0');
  return Array.from({ length: shards }, (_, index) => {
    const id = firstId + index;
    const member = {
      id,
      identity: identityOf(id),
      host,
      port: Number(port),
      busPort: 0,
      weight: 1,
      rack: '',
      dataCentre,
    };
    return index === 0 ? member : { ...member, machine: identityOf(firstId) };
  });
}

function weightAt(args: Args, at: number): number {
  return checked('weight', () => parseWeight(args.text(at)));
}

function nameAt(args: Args, at: number): string {
  const name = Buffer.from(args.text(at), 'latin1').toString();
  checked('name', () => shortText(name));
  return name;
}

/** Applies the check of a directive to an argument. */
function checked<T>(what: string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    if (error instanceof OptionError) throw new CommandError(`ERR invalid ${what}: ${error.message}`);
    throw error;
  }
}
