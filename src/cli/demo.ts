/**
 * `kvorum demo`: a cluster of several nodes on this machine with one command. This file decides which processes to
 * start with which flags, when they are ready, and what to print; cli/demo-command.ts starts and stops them.
 */

import { pushAll } from '../util/arrays.ts';
import { maxOf } from '../util/arrays.ts';
import { messageOf } from '../env/env.ts';
import { BUS_PORT_OFFSET } from '../config/cluster-options.ts';
import { CENTRE_NAMES, LINK_FLAGS, linkedTries } from './demo-centres.ts';
import { join } from 'node:path';
import { parseArgs } from 'node:util';

export const demoHelp = `kvorum demo [--nodes N] [--centres N] [--port PORT] [--dir DIR] [-- --directive value ...]
    Starts N nodes (3) as separate processes on this machine, on ports from PORT (7001) upwards, joins them into one
    cluster and prints commands to try. Ctrl-C stops them all.

--nodes N    1 to 9
--centres N  2 or 3: starts that many clusters of --nodes nodes each, and links them as data centres (active-active).
             KV.LINK PAUSE cuts a link, and KV.LINK RESUME heals it
--port PORT  port of the first node; the others follow. The web console uses each port + 1000,
             and the cluster bus each port + 10000
--dir DIR    keeps the data in DIR; by default it is in a temporary directory that is removed on exit
--           passes the remaining arguments to every node: -- --appendfsync always

Exit codes: 0 stopped by Ctrl-C, 1 the cluster did not come up, 2 wrong command line.`;

const MAX_DEMO_NODES = 9;
const DEFAULT_NODES = 3;
const DEFAULT_PORT = 7001;
const CONSOLE_PORT_OFFSET = 1000;

/** Copies of the data: one per node, up to the default of a cluster. */
const REPLICAS = 3;

/** An invalid command line. */
export class DemoMistake extends Error {
  override readonly name = 'DemoMistake';
}

export interface DemoLine {
  readonly help: boolean;
  /** The number of nodes in each centre. */
  readonly nodes: number;
  readonly centres: number;
  readonly port: number;
  /** If undefined, a temporary directory is used. */
  readonly dir: string | undefined;
  /** Flags for every node. */
  readonly extra: readonly string[];
}

export interface DemoNode {
  /** From 1. */
  readonly number: number;
  /** The index of its centre, which is a cluster of its own. */
  readonly centre: number;
  readonly port: number;
  readonly dir: string;
  readonly logfile: string;
  /** Arguments of the program. */
  readonly args: readonly string[];
}

/** Parses the arguments of `kvorum demo`. Throws `DemoMistake`. */
export function parseDemo(argv: readonly string[]): DemoLine {
  const end = argv.indexOf('--');
  const args = end < 0 ? argv : argv.slice(0, end);
  const extra = end < 0 ? [] : argv.slice(end + 1);
  let values;
  try {
    ({ values } = parseArgs({
      args: [...args],
      options: {
        help: { type: 'boolean', short: 'h' },
        nodes: { type: 'string' },
        centres: { type: 'string' },
        port: { type: 'string' },
        dir: { type: 'string' },
      },
      strict: true,
    }));
  } catch (error) {
    throw new DemoMistake(messageOf(error), { cause: error });
  }
  const nodes = numberOf('--nodes', values.nodes, DEFAULT_NODES, MAX_DEMO_NODES);
  const centres = numberOf('--centres', values.centres, 1, CENTRE_NAMES.length);
  const port = numberOf('--port', values.port, DEFAULT_PORT, 65_535 - BUS_PORT_OFFSET - centres * nodes + 1);
  if (values.dir === '') throw new DemoMistake('--dir needs the name of a directory');
  return { help: values.help === true, nodes, centres, port, dir: values.dir, extra };
}

function numberOf(name: string, word: string | undefined, initial: number, max: number): number {
  if (word === undefined) return initial;
  const value = Number(word);
  if (!/^\d{1,5}$/.test(word) || value < 1 || value > max)
    throw new DemoMistake(`${name} must be a number from 1 to ${max}`);
  return value;
}

/** The nodes to start, their data in `dir`. The first one of each centre founds a cluster, and the others join it. */
export function demoNodes({ nodes, centres, port, extra }: DemoLine, dir: string): DemoNode[] {
  return Array.from({ length: centres * nodes }, (_, i) => {
    const number = i + 1;
    const home = join(dir, `node-${number}`);
    const logfile = join(dir, `node-${number}.log`);
    const centre = Math.floor(i / nodes);
    const cluster = i % nodes === 0 ? ['--cluster-enabled', 'yes'] : ['--join', `127.0.0.1:${port + centre * nodes}`];
    if (centres > 1) pushAll(cluster, LINK_FLAGS);
    const args = ['--port', String(port + i), '--bind', '127.0.0.1', '--dir', home, '--logfile', logfile, ...cluster];
    const webConsole = ['--console-port', String(port + i + CONSOLE_PORT_OFFSET)];
    return { number, centre, port: port + i, dir: home, logfile, args: [...webConsole, ...args, ...extra] };
  });
}

/** The password that the flags for every node set, which the demo needs too, if any. */
export function passwordIn(extra: readonly string[]): string | undefined {
  const words = extra.flatMap((word) => (word.startsWith('--requirepass=') ? word.split(/=(.*)/s, 2) : [word]));
  const at = words.lastIndexOf('--requirepass');
  return at < 0 || words[at + 1] === '' ? undefined : words[at + 1];
}

/** Whether, according to a node's CLUSTER INFO, all `nodes` own their shares. */
export function isFormed(info: string, nodes: number): boolean {
  const fields = new Map(info.split('\r\n').map((line) => line.split(':', 2) as [string, string | undefined]));
  const says = (name: string, value: number | string): boolean => fields.get(name) === String(value);
  if (!says('cluster_state', 'ok') || !says('cluster_known_nodes', nodes) || !says('cluster_size', nodes)) return false;
  return nodes === 1 || (says('cluster_slots_moving', 0) && says('cluster_slots_short_of_replicas', 0));
}

/** The text printed once the cluster is ready. */
export function readyText(
  nodes: readonly (DemoNode & { readonly processId: number })[],
  seconds: number,
  isKept: boolean,
): string {
  const [first, second, third] = [nodes[0], nodes[1] ?? nodes[0], nodes.at(-1)];
  if (first === undefined || second === undefined || third === undefined) return '';
  const centres = third.centre + 1;
  const copies = Math.min(REPLICAS, nodes.length / centres);
  const centreOf = ({ centre }: DemoNode): string => (centres > 1 ? `   ${CENTRE_NAMES[centre]}` : '');
  const lines = nodes.map(
    (node) =>
      `  node ${node.number}${centreOf(node)}   port ${node.port}   process ${node.processId}   log ${node.logfile}`,
  );
  const inOneCluster: readonly (readonly [string, string])[] = [
    [`redis-cli -p ${first.port} set greeting hello`, 'write through one node'],
    [`redis-cli -p ${third.port} get greeting`, 'read through another: any node accepts any command'],
    [`redis-cli -p ${second.port} incr visits`, 'a majority of the replicas must agree'],
    [`redis-cli -c -p ${first.port}`, 'Redis Cluster clients connect directly to the replicas'],
    [`redis-cli -p ${first.port} kv.members`, 'list the nodes and their slots'],
    ...(nodes.length < 3
      ? []
      : ([
          [`kill -9 ${second.processId}`, 'kill one node: reads and writes continue'],
          [`redis-cli -p ${first.port} get greeting`, 'see'],
        ] as const)),
    [`redis-benchmark -p ${first.port} -t set,get -n 100000 -q`, ''],
  ];
  const tries = centres > 1 ? linkedTries(nodes) : inOneCluster;
  const width = maxOf(tries.map(([command]) => command.length)) + 3;
  return [
    `${nodes.length === 1 ? 'one node is' : `${nodes.length} nodes are`} ` +
      `${centres > 1 ? `${centres} linked clusters` : 'one cluster'} after ` +
      `${seconds.toFixed(1)} s; each key is stored ${copies === 1 ? 'once' : `${copies} times`}${centres > 1 ? ' in each' : ''}:`,
    '',
    ...lines,
    '',
    `Web console: http://127.0.0.1:${first.args[first.args.lastIndexOf('--console-port') + 1]}/`,
    '',
    'Try:',
    '',
    ...tries.map(([command, what]) => `  ${command.padEnd(what === '' ? 0 : width)}${what}`),
    '',
    'Ctrl-C stops them ' +
      `all${isKept ? '; the data is kept, and the same command resumes with it' : ' and removes their data'}.`,
  ].join('\n');
}

/** The text printed when a node has ended while the others continue. */
export function goneText(node: DemoNode, how: string, program: string): string {
  return [`node ${node.number} has exited (${how}). To restart it:`, `  ${program} ${node.args.join(' ')} &`].join(
    '\n',
  );
}
