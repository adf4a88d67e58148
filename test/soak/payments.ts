/** Each payer raises its own counter and a common total in one transaction. The replies tell what any moment must contain. */

import assert from 'node:assert/strict';
import { multi, times } from '../bench/patterns/pattern.ts';
import type { Application } from './application.ts';
import { type Client, insist, unavailable } from './client.ts';

const PAYERS = 3;
const WEIGHT = 7;

/** The command whose reply `audit` takes. */
export const BALANCES = ['MGET', 'paid', ...times(PAYERS, (i) => `paid:${i}`)] as const;

interface Payment {
  readonly sentMs: number;
  endedMs: number;
  /** The payer's counter is within these bounds once the payment has ended. */
  least: number;
  most: number;
}

export class Payments {
  private readonly payers = times(PAYERS, (): Payment[] => [{ sentMs: 0, endedMs: 0, least: 0, most: 0 }]);

  constructor(application: Application) {
    for (const [i, payments] of this.payers.entries())
      application.repeat(WEIGHT, (client) => pay(client, `paid:${i}`, payments));
    application.repeat(WEIGHT, (client) => this.check(client));
  }

  async check(client: Client): Promise<void> {
    const sinceMs = Date.now();
    this.audit(await insist(() => client.call(...BALANCES)), sinceMs, Date.now());
  }

  /** Asserts that the reply shows one moment between these times. */
  audit(reply: unknown, fromMs: number, untilMs: number): void {
    const [total, ...counters] = (reply as unknown[]).map(Number);
    const when = `at ${new Date(fromMs).toISOString()}`;
    const sum = counters.reduce((a, b) => a + b);
    assert.equal(total, sum, `${when}, a payment is torn: ${String(reply)}`);
    for (const [i, payments] of this.payers.entries()) {
      const { least } = payments.findLast(({ endedMs }) => endedMs < fromMs) as Payment;
      const { most } = payments.findLast(({ sentMs }) => sentMs <= untilMs) as Payment;
      const counter = counters[i] as number;
      assert.ok(least <= counter && counter <= most, `${when}, paid:${i} is ${counter} instead of ${least} to ${most}`);
    }
  }
}

async function pay(client: Client, key: string, payments: Payment[]): Promise<void> {
  const { least, most } = payments.at(-1) as Payment;
  const payment = { sentMs: Date.now(), endedMs: Infinity, least, most: most + 1 };
  payments.push(payment);
  try {
    const [counter] = (await client.pipeline(multi(['INCR', key], ['INCR', 'paid']))).at(-1) as [number];
    assert.ok(
      least < counter && counter <= payment.most,
      `${key} has gone from ${least} (at most ${most}) to ${counter}`,
    );
    payment.least = counter;
  } catch (error) {
    if (!unavailable(error).isUncertain) payment.most--;
  }
  payment.endedMs = Date.now();
}
