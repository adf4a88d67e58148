/** Prints what a node costs in simulated clusters of several sizes. See README.md. */

import { adoptTopology, applyChanges, planMoves } from '../../../src/cluster/topology.ts';
import { decodeTopology, encodeTopology } from '../../../src/cluster/topology-codec.ts';
import { must } from '../../../src/util/assert.ts';
import { commandLine, refuse } from '../../support/command-line.ts';
import { Prng } from '../prng.ts';
import { framesPerCommand, idleFigures, loadTraffic } from './figures.ts';
import { type LargeCluster, plannedTopology } from './large-cluster.ts';
import { MemberCluster } from './member-cluster.ts';
import { totalOf, trafficText } from './traffic.ts';
import { WholeCluster } from './whole-cluster.ts';

const HELP = `npm run suite -- sim:scale [options]
  --whole N,N,...      sizes of the clusters of whole nodes (default 10,100)
  --members N,N,...    sizes of the clusters that have only the bus, gossip and the topology (default 10,100,1000)
  --placement N,N,...  sizes for which placement and the topology document are timed (default 10,100,1000)
  --frames N,N,...     sizes of the clusters whose frames for a command are counted, with both placements (default 3,12,48)
  --rate N             the commands a second for each member meanwhile (default 5000)
  --seconds S          how long an idle cluster is watched, in simulated time (default 10)
  --failures N         how many nodes lose power at once (default 1)
  --seed S             (default 1)
If a list of sizes is given, the other lists are empty by default. The exit code is 1 if a target is missed.
`;

const { values } = commandLine(
  HELP,
  {
    options: {
      whole: { type: 'string' },
      members: { type: 'string' },
      placement: { type: 'string' },
      frames: { type: 'string' },
      rate: { type: 'string', default: '5000' },
      seconds: { type: 'string', default: '10' },
      failures: { type: 'string', default: '1' },
      seed: { type: 'string', default: '1' },
    },
  },
  ['rate', 'seconds', 'failures', 'seed'],
);
const seed = Number(values.seed);
const seconds = Number(values.seconds);

/** The target for idle messages, relative to the first size of a list. */
const MAX_IDLE_GROWTH = 3;
/** The same for the frames of a command. */
const MAX_FRAME_GROWTH = 1.5;
const FRAMES_MS = 100;
const MAX_FAILURE_MS = 10_000;

/**
 * The messages that an operation needs in a cluster of any size. A small one needs fewer, because the client's node is
 * often a replica, and reports of progress to the same node are combined. A write has two requests with their answers,
 * an edge of the lineage beside each request, and two reports from each replica. Forwarding adds a request and its answer.
 */
const LOADS = [
  { command: 'SET', isRouted: true, bound: 12 },
  { command: 'GET', isRouted: true, bound: 2 },
  { command: 'SET', isRouted: false, bound: 14 },
  { command: 'GET', isRouted: false, bound: 4 },
] as const;

/** The allowance for background traffic and new connections during the load, in messages per operation. */
const BACKGROUND_MESSAGES = 1;

/** The time that a cluster gets after its start, in which gossip dies down and the first connections are closed. */
const SETTLE_MS = 4_000;

const OPERATIONS_PER_NODE = 30;

const firstIdleMessages = new Map<string, number>();

function sizesOf(given: string | undefined, byDefault: readonly number[], least = 4): readonly number[] {
  if (given === undefined)
    return (values.whole ?? values.members ?? values.placement ?? values.frames) === undefined ? byDefault : [];
  const sizes = given.split(',').map(Number);
  if (!sizes.every((size) => Number.isInteger(size) && size >= least && size <= 1_020))
    refuse(`sizes are ${least} to 1020`);
  return sizes;
}

function miss(what: string): void {
  console.log(`  MISSED: ${what}`);
  process.exitCode = 1;
}

async function showIdle(cluster: LargeCluster, kind: string): Promise<void> {
  await cluster.loop.advance(SETTLE_MS);
  const { traffic, messages, connections, cpuMs } = await idleFigures(cluster, seconds);
  console.log(
    `  idle, per node: ${messages.toFixed(1)} messages/s, ${connections.toFixed(1)} connections, ` +
      `${cpuMs.toFixed(2)} ms of CPU/s\n    ${trafficText(traffic, cluster.identities.length * seconds)}`,
  );
  const first = firstIdleMessages.get(kind) ?? messages;
  firstIdleMessages.set(kind, first);
  if (messages > MAX_IDLE_GROWTH * first) miss(`idle messages grew ${(messages / first).toFixed(2)} times`);
}

async function showFailure(cluster: LargeCluster): Promise<void> {
  // Identities are random, so consecutive members are as good as any.
  const failing = [...cluster.identities.keys()].slice(-Number(values.failures));
  const tookMs = await cluster.fail(failing);
  console.log(`  a power cut of ${failing.length} is known to every node after ${(tookMs / 1_000).toFixed(1)} s`);
  if (tookMs > MAX_FAILURE_MS) miss('the failure was known too late');
}

async function showWhole(nodes: number): Promise<void> {
  console.log(`${nodes} whole nodes`);
  const cluster = await WholeCluster.open({ nodes, seed });
  await showIdle(cluster, 'whole nodes');
  // Open the connections that the load needs.
  await loadTraffic(cluster, { command: 'GET', isRouted: false, operationsPerNode: nodes });
  for (const { command, isRouted, bound } of LOADS) {
    const traffic = await loadTraffic(cluster, { command, isRouted, operationsPerNode: OPERATIONS_PER_NODE });
    const operations = nodes * OPERATIONS_PER_NODE;
    const name = `${command} at ${isRouted ? "the key's coordinator" : 'any node'}`;
    const messages = totalOf(traffic) / operations;
    console.log(`  ${name}: ${messages.toFixed(2)} messages\n    ${trafficText(traffic, operations)}`);
    if (messages > bound + BACKGROUND_MESSAGES) miss(`more than the ${bound} messages that do not depend on the size`);
  }
  console.log(`  under that load, per node: ${cluster.connections.toFixed(1)} connections`);
  await showFailure(cluster);
  for (const error of cluster.violations) miss(error);
}

async function showMembers(nodes: number): Promise<void> {
  console.log(`${nodes} members with only the bus, gossip and the topology`);
  const cluster = await MemberCluster.open({ nodes, seed });
  await showIdle(cluster, 'members');
  await showFailure(cluster);
  console.log(`  a new topology reaches every node after ${((await cluster.spreadEpoch()) / 1_000).toFixed(1)} s`);
}

async function showFrames(sizes: readonly number[]): Promise<void> {
  const rate = Number(values.rate);
  const measure = async (nodes: number, isScattered: boolean): Promise<number> => {
    const cluster = await WholeCluster.open({ nodes, seed, isScattered });
    await cluster.loop.advance(SETTLE_MS);
    const frames = await framesPerCommand(cluster, { rate, ms: FRAMES_MS });
    for (const error of cluster.violations) miss(error);
    return frames;
  };
  let first: number | undefined;
  for (const nodes of sizes) {
    const [narrow, scattered] = [await measure(nodes, false), await measure(nodes, true)];
    first ??= narrow;
    console.log(
      `${nodes} whole nodes at ${rate} commands/s each: ${narrow.toFixed(2)} frames for a command, ` +
        `and ${scattered.toFixed(2)} with the placement of release 0.5`,
    );
    if (narrow > MAX_FRAME_GROWTH * first) miss(`the frames grew ${(narrow / first).toFixed(2)} times`);
  }
}

function timed<T>(run: () => T): readonly [result: T, text: string] {
  const before = process.cpuUsage();
  const result = run();
  const { user, system } = process.cpuUsage(before);
  return [result, `${((user + system) / 1_000).toFixed(0)} ms`];
}

function showPlacement(nodes: number): void {
  const random = new Prng(seed);
  const identities = Array.from({ length: nodes + 1 }, () => Buffer.from(random.bytes(20)).toString('hex'));
  const [topology, forming] = timed(() => plannedTopology(identities.slice(1)));
  const member = { ...must(topology.members[0], 'a member'), identity: must(identities[0], 'an identity') };
  const grown = applyChanges(topology, [{ kind: 'add-member', member }]);
  const [moves, planning] = timed(() => planMoves(grown));
  const next = applyChanges(grown, [{ kind: 'start-moves', moves }]);
  const [bytes, encoding] = timed(() => encodeTopology(next));
  const [, adopting] = timed(() => adoptTopology(grown, decodeTopology(bytes)));
  const transfers = next.slots.filter(({ replicas }) => replicas.incoming.length > 0).length;
  console.log(
    `placement for ${nodes} members, in CPU time\n  the first table ${forming}; ` +
      `one more member ${planning}, which moves ${transfers} slots\n  the document has ` +
      `${Math.round(bytes.length / 1_024)} KiB; encoding ${encoding}, decoding and adopting ${adopting}`,
  );
}

for (const nodes of sizesOf(values.placement, [10, 100, 1_000])) showPlacement(nodes);
for (const nodes of sizesOf(values.whole, [10, 100])) await showWhole(nodes);
await showFrames(sizesOf(values.frames, [3, 12, 48], 3));
for (const nodes of sizesOf(values.members, [10, 100, 1_000])) await showMembers(nodes);
