/** The command line `kvorum cluster`. */

import { memoryBytes } from '../../config/option.ts';
import { messageOf } from '../../env/env.ts';
import { oneLine } from '../../util/one-line.ts';
import { exitCode } from '../run-tool.ts';
import type { StatusParts } from '../status/run-status.ts';
import {
  addressOf,
  DEFAULT_SERVER,
  loginOf,
  parseLine,
  rateHelp,
  rateOf,
  serverFlags,
  serverHelp,
  serverNamed,
} from '../command-line.ts';
import { type ClusterRequest, changeCluster } from './change-cluster.ts';

const clusterHelp = `kvorum cluster add NEW... [--weight W] [--rack NAME]
    Adds running nodes in one step, so that data moves once. Start each with --cluster-enabled yes and an empty dir.
kvorum cluster drain NODE...
    Moves all slots away from the nodes, which stay members. Use add to fill them again.
kvorum cluster remove NODE...
    Drains the nodes, which may be dead, and removes them from the cluster.
kvorum cluster replace NODE NEW [--weight W] [--rack NAME]
    Adds NEW with the weight of NODE and removes NODE, in one step.
kvorum cluster set [NODE... --weight W --rack NAME] [--replicas N] [--scatter-width N] [--rate RATE]
    Changes weights, racks, the replication factor, the scatter width or the rate.
kvorum cluster wait
    Shows the progress of rebalancing until the cluster is balanced.

NEW is host:port, and NODE is host:port or a node id. A command prints its plan, ends a pause of rebalancing if it has
something to change, and shows the progress. The moves go on after Ctrl-C, and you can repeat the command to finish it.

--dry-run       prints the plan and changes nothing
--replicas N    changes the replication factor in the same step
--scatter-width N
                lets each machine share slots with about N others, or with any for 0; a new cluster has 4
--rate RATE     limits this and later rebalancing
--no-wait       exits once the moves are ordered; not for remove and replace
--skip-archive  removes a node although its WAL is not archived yet, which may leave a gap in the archive

${serverHelp}

${rateHelp}
--limit is like --rate, but a plain number means bytes. --via is the same as --server (default: ${DEFAULT_SERVER}).

Exit codes: 0 done, 1 refused, failed or cancelled, 2 wrong command line.`;

const flags = {
  help: { type: 'boolean', short: 'h' },
  ...serverFlags,
  via: { type: 'string' },
  'dry-run': { type: 'boolean', default: false },
  'no-wait': { type: 'boolean', default: false },
  'skip-archive': { type: 'boolean', default: false },
  replicas: { type: 'string' },
  'scatter-width': { type: 'string' },
  weight: { type: 'string' },
  rack: { type: 'string' },
  rate: { type: 'string' },
  limit: { type: 'string' },
} as const;

/** Returns the exit code of `kvorum cluster <argv>`. */
export async function runCluster(argv: readonly string[], parts: StatusParts): Promise<number> {
  let request: ClusterRequest | 'help';
  try {
    request = parse(argv, parts);
  } catch (error) {
    parts.printError(`kvorum cluster: ${messageOf(error)}\nsee kvorum cluster --help`);
    return exitCode.MISTAKE;
  }
  try {
    if (request === 'help') parts.print(clusterHelp);
    else await changeCluster(request, parts);
    return exitCode.FINE;
  } catch (error) {
    parts.printError(`kvorum cluster: ${oneLine(messageOf(error))}`);
    return exitCode.PROBLEMS;
  }
}

/** Throws an error that says what is wrong with the command line. */
function parse(argv: readonly string[], parts: StatusParts): ClusterRequest | 'help' {
  const { values, positionals } = parseLine(argv, flags);
  if (values.help === true) return 'help';
  const [verb, ...names] = positionals;
  const nodes = nodesFor(verb, names);
  const { replicas, 'scatter-width': scatterWidth, weight, rack } = values;
  const via = serverNamed(values, '--via', values.via) ?? DEFAULT_SERVER;
  const limit = limitOf(values);
  const hasPosition = weight !== undefined || rack !== undefined;
  if (hasPosition && nodes.adding.length + nodes.changing.length === 0) {
    throw new Error('--weight and --rack are for the nodes of add, replace and set');
  }
  if (verb === 'set' && (names.length > 0 ? !hasPosition : (replicas ?? scatterWidth ?? limit) === undefined)) {
    throw new Error('set needs nodes with --weight or --rack, or else --replicas, --scatter-width or --rate');
  }
  const removes = verb === 'remove' || verb === 'replace';
  if (removes && values['no-wait']) throw new Error(`${verb} must wait, because only a drained node can be removed`);
  if (!removes && values['skip-archive']) throw new Error('--skip-archive is for remove and replace');
  if (verb === 'wait' && (replicas ?? scatterWidth ?? limit) !== undefined)
    throw new Error('wait changes nothing: use set');
  if (new Set(names).size < names.length && verb !== 'replace') throw new Error('a node is named twice');
  for (const address of [via, ...nodes.adding]) addressOf(address);
  return {
    ...nodes,
    via,
    login: loginOf(values, parts),
    removes,
    skipsArchive: values['skip-archive'],
    replicas,
    scatterWidth,
    weight,
    rack,
    limit,
    onlyWaits: verb === 'wait',
    isDryRun: values['dry-run'],
    waits: !values['no-wait'],
  };
}

function nodesFor(verb: string | undefined, names: string[]): Pick<ClusterRequest, 'adding' | 'draining' | 'changing'> {
  const none = { adding: [], draining: [], changing: [] };
  switch (verb) {
    case 'add':
    case 'drain':
    case 'remove':
      if (names.length === 0) throw new Error(`${verb} needs at least one node`);
      return verb === 'add' ? { ...none, adding: names } : { ...none, draining: names };
    case 'replace':
      if (names.length !== 2) throw new Error('replace needs the old node and the new one');
      return { ...none, draining: names.slice(0, 1), adding: names.slice(1) };
    case 'set':
      return { ...none, changing: names };
    case 'wait':
      if (names.length > 0) throw new Error('wait takes no nodes: name a member with --server');
      return none;
    default:
      throw new Error('the first word must be add, drain, remove, replace, set or wait');
  }
}

/** Returns the bytes per second of `--rate` or `--limit`. */
function limitOf(values: { readonly rate?: string; readonly limit?: string }): number | undefined {
  if (values.limit === undefined) return rateOf(values);
  if (values.rate !== undefined) throw new Error('--rate and --limit both set the rate: give only one');
  const bytes = memoryBytes(values.limit);
  if (bytes === undefined) throw new Error('--limit takes bytes per second, such as 50mb');
  return bytes;
}
