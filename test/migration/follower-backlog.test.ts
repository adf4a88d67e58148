/** When a switch back may promote the follower. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Server } from '../../src/tools/cutover/backlog.ts';
import { followerBacklogOf } from '../../src/tools/cutover/follower-backlog.ts';
import { checkPaused, unsettledOf } from '../../src/tools/cutover/kvorum-writes.ts';

function server(address: string, fields: Readonly<Record<string, string>>): Server {
  return { address, info: new Map(Object.entries(fields)) };
}

void test('only the lag of this very follower counts, and it must be below the time since the source was closed', () => {
  const line = (replid: string, lagMs: number): string => `ip=r,port=1,replid=${replid},state=online,lag_ms=${lagMs}`;
  const backlog = (lagMs: number, ageMs: number, link = 'up'): string | undefined => {
    const masters = [server('a:1', { follower0: line('other', 0) }), server('b:1', { follower0: line('own', lagMs) })];
    const target = server('r:1', { role: 'slave', master_link_status: link, master_replid: 'own' });
    return followerBacklogOf({ masters, target }, ageMs);
  };
  assert.equal(backlog(60, 61), undefined);
  assert.equal(backlog(60, 59), 'it is 60 ms behind');
  assert.equal(backlog(-1, 1_000), 'its lag is not yet known');
  assert.equal(backlog(60, 1_000, 'down'), 'its link is down');
});

void test('a source is not still while any member has writes that a majority may lack', () => {
  const unsettled = (field: string): string | undefined =>
    unsettledOf([server('a:1', {}), server('b:1', { [field]: '1' })]);
  assert.equal(unsettled('connected_clients'), undefined);
  assert.equal(unsettled('paused_writes_in_progress'), 'b:1 has writes in progress');
  assert.equal(unsettled('pending_sibling_keys'), 'b:1 has pending writes of 1 key');
  assert.equal(unsettled('hints_waiting'), 'b:1 has yet to deliver 1 hint');
  assert.equal(unsettled('prefix_deletions_running'), 'a deletion by prefix is in progress');
});

void test('a member whose pause was replaced by a short one counts as reopened', () => {
  checkPaused([server('a:1', { paused_until_time: '300000000' })], 0);
  assert.throws(() => checkPaused([server('a:1', { paused_until_time: '5' })], 0), /a:1 was reopened/);
});
