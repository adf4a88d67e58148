/** Runs `kvorum cluster` against a simulated cluster. */

import { NodeDisk } from '../../../src/env/disk.ts';
import { runCluster } from '../../../src/tools/cluster/run-cluster.ts';
import { addressOf, type RebalanceScene } from './rebalance-scene.ts';

/** Runs `kvorum cluster` on the simulated network, and returns its exit code and what it has printed. */
export async function runTool({ stage }: RebalanceScene, ...argv: string[]): Promise<string> {
  const { loop, network } = stage;
  const life = loop.life();
  const lines: string[] = [];
  const print = (line: string): void => void lines.push(line);
  const parts = {
    network: network.of(network.addHost(`tool at ${loop.nowUs}`, false), life),
    timers: life,
    clock: loop.clock,
    disk: new NodeDisk(),
    print,
    printError: print,
    password: undefined,
    isTerminal: false,
  };
  const code = await loop.settle(runCluster([...argv, '--via', addressOf(1)], parts));
  return `${code}: ${lines.join('\n')}`;
}
