/** Transfers between accounts, each of which also leaves a receipt, and the judge of a copy that was restored to a moment. */

import assert from 'node:assert/strict';
import type { Prng } from '../sim/prng.ts';

const ACCOUNTS = Array.from({ length: 24 }, (_, i) => `account:${i}`);

interface Transfer {
  readonly from: string;
  readonly to: string;
  readonly amount: number;
  readonly sentMs: number;
  acknowledgedMs: number;
}

export class BankLedger {
  private readonly transfers: Transfer[] = [];
  private readonly random: Prng;
  private readonly nowMs: () => number;

  constructor(random: Prng, nowMs: () => number) {
    this.random = random;
    this.nowMs = nowMs;
  }

  get acknowledged(): number {
    return this.transfers.filter(({ acknowledgedMs }) => acknowledgedMs < Infinity).length;
  }

  /** The command whose reply `audit` takes. */
  get question(): string[] {
    return ['MGET', ...ACCOUNTS, ...this.transfers.map((_, i) => `receipt:${i}`)];
  }

  /** `send` resolves to whether EXEC has succeeded. */
  async transfer(send: (commands: string[][]) => Promise<boolean>): Promise<void> {
    const [from, to] = this.random.shuffle([...ACCOUNTS]) as [string, string];
    const transfer = { from, to, amount: 1 + this.random.below(100), sentMs: this.nowMs(), acknowledgedMs: Infinity };
    const receipt = `receipt:${this.transfers.push(transfer) - 1}`;
    const amount = String(transfer.amount);
    if (await send([['MULTI'], ['DECRBY', from, amount], ['INCRBY', to, amount], ['SET', receipt, '1'], ['EXEC']]))
      transfer.acknowledgedMs = this.nowMs();
  }

  /** Each balance must be that of the receipts, so the total is 0. `skewMs` bounds the error of the nodes' clocks. */
  audit(reply: unknown, atMs: number, skewMs = 0): void {
    assert.ok(Array.isArray(reply));
    const when = `at ${new Date(atMs).toISOString()}`;
    const balances = new Map(ACCOUNTS.map((account) => [account, 0]));
    for (const [i, { from, to, amount, sentMs, acknowledgedMs }] of this.transfers.entries()) {
      if (reply[ACCOUNTS.length + i] === null) {
        assert.ok(
          acknowledgedMs >= atMs - skewMs,
          `${when}, a transfer of ${atMs - acknowledgedMs} ms earlier is missing`,
        );
        continue;
      }
      assert.ok(sentMs < atMs + skewMs, `${when}, a transfer of ${sentMs - atMs} ms later is present`);
      balances.set(from, (balances.get(from) ?? 0) - amount).set(to, (balances.get(to) ?? 0) + amount);
    }
    assert.deepEqual(
      reply.slice(0, ACCOUNTS.length).map(Number),
      [...balances.values()],
      `${when}, a transfer is torn`,
    );
  }
}
