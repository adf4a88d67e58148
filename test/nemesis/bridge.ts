/**
 * A network namespace for each node, so that nodes can be cut off from one another in one direction or both. The
 * namespaces hang on one bridge, and a cut is a blackhole route in the sender's. This needs root.
 */

import { spawnSync } from 'node:child_process';
import type { NodeOptions } from '../support/cluster-process.ts';

export class Bridge {
  private readonly name = `kvn${process.pid % 10_000}`;
  private readonly namespaces: string[] = [];

  constructor() {
    makeBridge(this.name);
  }

  /** Makes the namespace of node `i` unless it exists, and returns how to start the node in it. */
  place(i: number): NodeOptions {
    const namespace = `${this.name}n${i}`;
    if (this.namespaces[i] === undefined) makeNamespace(this.name, namespace, i);
    this.namespaces[i] = namespace;
    const host = hostOf(i);
    return { host, launcher: ['ip', 'netns', 'exec', namespace], flags: ['--bind', host, '--protected-mode', 'no'] };
  }

  /** What `from` sends no longer reaches `to`. */
  cut(from: number, to: number): void {
    this.route('add', from, to);
  }

  mend(from: number, to: number): void {
    this.route('del', from, to);
  }

  /** Drops every packet to and from the node, and tells no sender, as when a machine behind a router has lost its power. */
  silence(i: number, isSilent: boolean): void {
    for (const chain of ['INPUT', 'OUTPUT'])
      run('ip', ['netns', 'exec', `${this.name}n${i}`, 'iptables', isSilent ? '-A' : '-D', chain, '-j', 'DROP']);
  }

  remove(): void {
    for (const namespace of this.namespaces) spawnSync('ip', ['netns', 'del', namespace]);
    spawnSync('ip', ['link', 'del', this.name]);
  }

  private route(verb: 'add' | 'del', from: number, to: number): void {
    run('ip', ['netns', 'exec', `${this.name}n${from}`, 'ip', 'route', verb, 'blackhole', `${hostOf(to)}/32`]);
  }
}

/** Whether this process may make network namespaces. */
export function canCut(): boolean {
  const name = `kvt${process.pid % 10_000}`;
  if (spawnSync('ip', ['netns', 'add', name]).status !== 0) return false;
  spawnSync('ip', ['netns', 'del', name]);
  return true;
}

function hostOf(i: number): string {
  return `10.77.0.${i + 1}`;
}

/** Removes the network of a run that was killed: all runs use the same addresses. Throws if one is under way. */
function clearLeftovers(): void {
  const told = spawnSync('ip', ['netns', 'list'], { encoding: 'latin1' }).stdout;
  const left = told.split('\n').flatMap((line) => /^kvn\d+n\d+/.exec(line)?.[0] ?? []);
  for (const namespace of left) {
    const pids = spawnSync('ip', ['netns', 'pids', namespace], { encoding: 'latin1' }).stdout.trim();
    if (pids !== '')
      throw new Error(`another run is under way, or its nodes are: processes ${pids.replaceAll('\n', ' ')}`);
  }
  for (const namespace of left) spawnSync('ip', ['netns', 'del', namespace]);
  for (const bridge of new Set(left.map((name) => name.replace(/n\d+$/, '')))) spawnSync('ip', ['link', 'del', bridge]);
}

function makeBridge(bridge: string): void {
  clearLeftovers();
  run('ip', ['link', 'add', bridge, 'type', 'bridge']);
  run('ip', ['addr', 'add', '10.77.0.254/24', 'dev', bridge]);
  run('ip', ['link', 'set', bridge, 'up']);
}

function makeNamespace(bridge: string, namespace: string, i: number): void {
  run('ip', ['netns', 'add', namespace]);
  run('ip', ['link', 'add', `${namespace}h`, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', namespace]);
  run('ip', ['link', 'set', `${namespace}h`, 'master', bridge, 'up']);
  const inside = (words: string): void => run('ip', ['netns', 'exec', namespace, 'ip', ...words.split(' ')]);
  inside(`addr add ${hostOf(i)}/24 dev eth0`);
  inside('link set eth0 up');
  inside('link set lo up');
}

function run(command: string, words: readonly string[]): void {
  const finished = spawnSync(command, [...words], { encoding: 'utf8' });
  if (finished.status !== 0) throw new Error(`${command} ${words.join(' ')}: ${finished.stderr}`);
}
