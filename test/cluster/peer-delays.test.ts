/** Which nodes a node counts as late, and what it tells them. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PeerDelays, type TimedPeer } from '../../src/cluster/peer-delays.ts';
import { PeerTiming } from '../../src/cluster/peer-timing.ts';
import { NO_NEWS } from '../../src/cluster/ping-news.ts';
import { must } from '../../src/util/assert.ts';

/** One node of five. Each of its peers has a PING in flight, and `told` has the last opinion that each has heard. */
function fiveNodes() {
  const told = new Map<string, boolean>();
  const peers = new Map<string, TimedPeer>();
  let nowMs = 0;
  let timeUp: (() => void) | undefined;
  const delays = new PeerDelays({
    self: 'self',
    peers,
    timers: { after: (_ms, run) => ((timeUp = run), { cancel: () => {} }), atTickEnd: (run) => run() },
    nowMs: () => nowMs,
    spareNodes: () => 2,
  });
  for (const name of ['a', 'b', 'c', 'd']) {
    const beat = (): void => void told.set(name, delays.newsFor(peer).findsUsLate);
    const peer: TimedPeer = {
      name,
      timing: new PeerTiming(),
      isUp: true,
      isHealthy: true,
      pingTimed: () => {},
      seekDetour: () => {},
      beat,
    };
    peers.set(name, peer);
  }
  const timingOf = (name: string): PeerTiming => must(peers.get(name), 'a peer').timing;
  const late = (): string[] => ['self', ...peers.keys()].filter((name) => delays.isLate(name));
  const tick = (ms: number, times: number): void => {
    for (let i = 0; i < times; i++) {
      delays.watch();
      nowMs += ms;
      timeUp?.();
    }
  };
  return { delays, told, timingOf, late, tick };
}

void test('a peer hears at once that it is no longer late, although a PING is in flight', () => {
  const { delays, told, timingOf } = fiveNodes();
  timingOf('a').accuse(0);
  delays.choose();
  assert.equal(told.get('a'), true);
  timingOf('a').age(500, 500);
  delays.choose();
  assert.equal(told.get('a'), false);
});

void test('a node that several peers find late counts itself first, so that the late nodes stay a minority', () => {
  const { delays, timingOf, late } = fiveNodes();
  for (const name of ['a', 'b']) {
    timingOf(name).accuse(0);
    timingOf(name).news = { ...NO_NEWS, findsUsLate: true };
  }
  delays.choose();
  assert.deepEqual(late(), ['self', 'a']);
});

void test('a peer whose disk lags is late, and is not told so in return', () => {
  const { delays, told, timingOf, late } = fiveNodes();
  timingOf('c').news = { ...NO_NEWS, isDiskLagging: true };
  delays.choose();
  assert.deepEqual([late(), told.get('c')], [['c'], false]);
});

void test('a node is more patient while its own ticks are long, but hardly so after one long pause', () => {
  const { delays, tick } = fiveNodes();
  const usualMs = delays.patienceMs('a');
  const addedMs = (): number => Math.round(delays.patienceMs('a') - usualMs);
  tick(4, 10);
  assert.equal(addedMs(), 0);
  tick(40, 10);
  assert.ok(addedMs() > 4 * 40);
  tick(4, 600);
  assert.equal(addedMs(), 0);
  tick(10_000, 1);
  assert.equal(addedMs(), 50);
});
