/** A sender that offers a fixed rate to a peer that reads at another one, in steps of a millisecond. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Backlog, RECOVERED_AFTER_MS, TARGET_LAG_MS } from '../../src/cluster/bus-backlog.ts';
import { ROUND_MS } from '../../src/cluster/bus-silence.ts';

const OFFERED_BYTES_PER_MS = 10_000;

class Link {
  readonly backlog = new Backlog();
  private readonly rttMs: number;
  private nowMs = 0;
  private sent = 0;
  private read = 0;
  /** The position of the probe in the stream, and then the time at which its answer arrives. */
  private probeAt = Infinity;
  private answerAtMs = Infinity;

  constructor(rttMs: number) {
    this.rttMs = rttMs;
    this.backlog.measured(rttMs);
  }

  run(ms: number, readPerMs: number): { dropped: number; read: number; longestLagMs: number } {
    const { backlog } = this;
    const readBefore = this.read;
    let [dropped, longestLagMs] = [0, 0];
    for (const endMs = this.nowMs + ms; this.nowMs < endMs; this.nowMs++) {
      if (backlog.isFull) dropped++;
      else {
        backlog.sent(OFFERED_BYTES_PER_MS);
        this.sent += OFFERED_BYTES_PER_MS;
      }
      this.read = Math.min(this.sent, this.read + readPerMs);
      longestLagMs = Math.max(longestLagMs, (this.sent - this.read) / readPerMs);
      if (this.read >= this.probeAt) [this.probeAt, this.answerAtMs] = [Infinity, this.nowMs + this.rttMs];
      if (this.nowMs === this.answerAtMs) backlog.answered(this.nowMs);
      if (this.nowMs % ROUND_MS === 0 && backlog.round(this.nowMs)) this.probeAt = this.sent;
    }
    return { dropped, read: this.read - readBefore, longestLagMs };
  }
}

for (const rttMs of [1, 250]) {
  test(`a peer ${rttMs} ms away that keeps up loses nothing, even if it pauses briefly`, () => {
    const link = new Link(rttMs);
    for (let i = 0; i < 5; i++) {
      assert.equal(link.run(2_000, 2 * OFFERED_BYTES_PER_MS).dropped, 0);
      assert.equal(link.run(200, 0).dropped, 0);
    }
  });
}

for (const share of [0.1, 0.5]) {
  test(`a peer that reads ${share} of the load stays close behind and busy, and gets everything once it recovers`, () => {
    const link = new Link(1);
    const readPerMs = share * OFFERED_BYTES_PER_MS;
    link.run(15_000, readPerMs);
    const { read, longestLagMs } = link.run(20_000, readPerMs);
    assert.ok(longestLagMs <= 2 * TARGET_LAG_MS, `it was ${longestLagMs} ms behind`);
    assert.ok(read >= 0.6 * 20_000 * readPerMs, `it read only ${read} bytes`);
    link.run(RECOVERED_AFTER_MS + 1_000, 2 * OFFERED_BYTES_PER_MS);
    assert.equal(link.backlog.isSlow, false);
    assert.equal(link.run(1_000, 2 * OFFERED_BYTES_PER_MS).dropped, 0);
  });
}
