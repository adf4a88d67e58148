import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CatchingUp, type CatchingUpView } from '../../src/wiring/member/catching-up.ts';

/** The view of member 1. Each state is that of a further member, of which a `shard` runs on the same machine. */
function viewOf(...states: readonly ('up' | 'connecting' | 'down' | 'shard')[]): CatchingUpView {
  const others = states.map((state, i) => ({
    id: i + 2,
    identity: String(i + 2),
    ...(state === 'shard' ? { machine: '1' } : {}),
  }));
  return {
    self: 1,
    topology: { members: [{ id: 1, identity: '1' }, ...others] },
    isHealthy: (id) => states[id - 2] === 'up' || states[id - 2] === 'shard',
    isShown: (id) => states[id - 2] !== 'down',
  };
}

test('a member has caught up when it has heard from the others and lacks no row, and stays so', () => {
  const member = new CatchingUp();
  for (const view of [viewOf('connecting', 'connecting'), viewOf('up', 'connecting'), viewOf('shard', 'down', 'down')])
    assert.match(String(member.whyBehind(view, 0)), /has yet to learn/);
  assert.match(String(member.whyBehind(viewOf('up', 'up'), 7)), /rows_to_copy:7/);
  assert.equal(member.whyBehind(viewOf('up', 'down'), 0), undefined);
  assert.equal(member.whyBehind(viewOf('down', 'down'), 7), undefined);
});

test('the only machine of a cluster has nobody to catch up with', () => {
  assert.equal(new CatchingUp().whyBehind(viewOf(), 0), undefined);
  assert.equal(new CatchingUp().whyBehind(viewOf('shard'), 7), undefined);
});
