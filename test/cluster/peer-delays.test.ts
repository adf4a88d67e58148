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
  const delays = new PeerDelays({
    self: 'self',
    peers,
    timers: { after: () => ({ cancel: () => {} }), atTickEnd: () => {} },
    nowMs: () => 0,
    spareNodes: () => 2,
  });
  for (const name of ['a', 'b', 'c', 'd']) {
    const beat = (): void => void told.set(name, delays.newsFor(peer).findsUsLate);
    const peer: TimedPeer = { name, timing: new PeerTiming(), isUp: true, isHealthy: true, pingTimed: () => {}, beat };
    peers.set(name, peer);
  }
  const timingOf = (name: string): PeerTiming => must(peers.get(name), 'a peer').timing;
  const late = (): string[] => ['self', ...peers.keys()].filter((name) => delays.isLate(name));
  return { delays, told, timingOf, late };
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

void test('a peer whose log lags is late, and is not told so in return', () => {
  const { delays, told, timingOf, late } = fiveNodes();
  timingOf('c').news = { ...NO_NEWS, isLogLagging: true };
  delays.choose();
  assert.deepEqual([late(), told.get('c')], [['c'], false]);
});
