/** How much a move lists, and how fast. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { must } from '../../../src/util/assert.ts';
import type { MemberId } from '../../../src/cluster/member.ts';
import type { Replicas } from '../../../src/cluster/replicas.ts';
import { silentLog } from '../../../src/env/env.ts';
import { BURST_COPIES, MovePace } from '../../../src/repl/moves/move-pace.ts';
import {
  decodeListRequest,
  encodeList,
  type ListedRow,
  type ListRequest,
  LIST,
} from '../../../src/repl/replica/slot-list.ts';
import { SlotMove, type SlotMoveDeps } from '../../../src/repl/moves/slot-move.ts';
import { type RowName, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { VERSION_BYTES } from '../../../src/keyspace/versions/version.ts';
import { rowType } from '../../../src/keyspace/rows/head.ts';
import { EventLoop } from '../../sim/event-loop.ts';
import { ballot } from '../replica-bench.ts';
import { scriptedPeers } from '../../support/scripted-peers.ts';
import { testEnv } from '../../support/test-jobs.ts';

const SLOTS = Array.from({ length: 40 }, (_, slot) => slot);
const ROWS = SLOTS.flatMap((slot) =>
  Array.from({ length: 100 }, (_, i): ListedRow => {
    const name = `\0${String.fromCharCode(slot)}\0${100 + i}\0`;
    return { name, type: rowType.STRING, version: ballot(1), expiresAtMs: 0 };
  }),
);

/** Member 2 lacks it. */
const ODD = must(ROWS[2_050], 'a row').name;

/** Moves the slots while member 3 is dead. */
async function move(
  replicas: Replicas,
  hasTrees: boolean,
): Promise<{ listed: number; changed: RowName[]; copied: number; tookMs: number }> {
  const loop = new EventLoop();
  const timers = loop.life();
  const env = testEnv({ clock: { wallMs: () => 0, monotonicUs: () => loop.nowUs }, timers, log: silentLog });
  const seen = { listed: 0, changed: [] as RowName[], copied: 0, tookMs: 0 };
  const page = (replica: MemberId, { slots, after = '', limit }: ListRequest): Uint8Array => {
    const isAsked = (slot: number): boolean => slots.some(({ from, end }) => from <= slot && slot < end);
    const left = ROWS.filter(({ name }) => name > after && isAsked(slotOfRow(name)) && (replica !== 2 || name !== ODD));
    seen.listed += Math.min(limit, left.length);
    return encodeList({ rows: left.slice(0, limit), complete: left.length <= limit });
  };
  const world: SlotMoveDeps = {
    env,
    pace: new MovePace(env),
    peers: scriptedPeers((to, { method, payload }, answered) => {
      if (to === 3) return;
      const yes = Uint8Array.of(1, ...new Uint8Array(VERSION_BYTES));
      timers.atTickEnd(() => answered(method === LIST.number ? page(to, decodeListRequest(payload)) : yes));
    }),
    askTrees: (replica) => {
      const digests = new Uint8Array(8 * SLOTS.length);
      digests[8 * slotOfRow(ODD)] = replica;
      return Promise.resolve(hasTrees ? digests : undefined);
    },
    copy: (_row, _copy, _epoch, done) => {
      seen.copied++;
      timers.atTickEnd(() => done(true));
    },
    settle: (row, _epoch, done) => {
      seen.changed.push(row);
      timers.atTickEnd(() => done(true));
    },
  };
  const beganUs = loop.nowUs;
  await loop.settle(
    new Promise<void>((done) => new SlotMove(world, { slots: SLOTS, replicas, epoch: 1 }, done).start()),
  );
  return { ...seen, tookMs: (loop.nowUs - beganUs) / 1000 };
}

void test('replicas that stay list little more than the slots in which their trees differ', async () => {
  const { listed, changed } = await move({ current: [1, 2, 3], incoming: [1, 2] }, true);
  assert.ok(changed.includes(ODD));
  assert.ok(listed < ROWS.length / 4, `${listed} rows`);
});

void test('replicas without trees list everything', async () => {
  const { listed, changed } = await move({ current: [1, 2, 3], incoming: [1, 2] }, false);
  assert.deepEqual([listed, changed], [2 * ROWS.length - 1, [ODD]]);
});

void test('a newcomer gets every row, whatever the trees say, a few at a time', async () => {
  const { changed, copied, tookMs } = await move({ current: [1, 2, 3], incoming: [1, 2, 4] }, true);
  assert.deepEqual([copied, changed], [ROWS.length - 1, [ODD]]);
  assert.ok(tookMs >= copied / BURST_COPIES, `${tookMs} ms`);
});
