import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { MemberListener } from '../../src/cluster/membership.ts';
import type { MemberStatus } from '../../src/cluster/swim-message.ts';
import type { Topology } from '../../src/cluster/topology.ts';
import { ClusterLog } from '../../src/wiring/cluster-log/cluster-log.ts';
import type { TopologyListener } from '../../src/repl/topology/topology-keeper.ts';
import { EventLoop } from '../sim/event-loop.ts';

void test('the log tells once who is gone, back or forgotten, and when slots have stopped moving', async () => {
  const loop = new EventLoop();
  const lines: string[] = [];
  const note = (message: string): void => void lines.push(message.replace(/:.*/, ''));
  const log = { debug: note, info: note, warn: note, error: note };
  const listeners: { member?: MemberListener; topology?: TopologyListener } = {};
  let rowsToCopy = 7;
  const watched = new ClusterLog({
    rowsToCopy: () => rowsToCopy,
    env: { timers: loop.life(), log },
    membership: { onChange: (listener) => ((listeners.member = listener), () => undefined) },
    keeper: { topology: undefined, onTopology: (listener) => ((listeners.topology = listener), () => undefined) },
  });
  const become = (status: MemberStatus): void =>
    listeners.member?.({ name: 'b', status, incarnation: 1, address: 'b:1', about: '', sinceMs: 0 });
  for (const status of ['alive', 'alive', 'suspect', 'alive', 'suspect', 'dead', 'dead', 'alive', 'left'] as const) {
    become(status);
  }
  assert.deepEqual(lines.splice(0), ['a member is down', 'a member is back', 'a member was stopped']);
  const document = (ids: readonly number[], incoming: readonly number[]): Topology => {
    const members = ids.map((id) => ({ id, identity: String(id), host: 'h', busPort: id }));
    return { members, slots: [{ replicas: { current: [1], incoming } }] } as unknown as Topology;
  };
  const [still, moving] = [document([1, 2], []), document([1, 2], [2])];
  for (const next of [moving, still, moving, still]) {
    listeners.topology?.(next, still);
    await loop.advance(100);
  }
  await loop.advance(10_000);
  const copying = 'slots have moved; keys are still being copied to this node';
  assert.deepEqual(lines.splice(0), ['rebalancing started', copying]);
  rowsToCopy = 0;
  await loop.advance(3_000);
  listeners.topology?.(document([1], []), still);
  assert.deepEqual(lines, ['rebalancing finished', 'a member was forgotten']);
  watched.close();
});
