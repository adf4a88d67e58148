/**
 * Clients create keys in transactions, in a database of their own, and flush it. No key that was acknowledged before a successful
 * flush began may exist afterwards. Keys are never written twice.
 */

import { Company, numberOf } from './company.ts';
import type { Talker } from './talker.ts';

const SELECT = ['SELECT', '2'];

export class FlushesCompany extends Company {
  /** The checks of other keys look at database 0 only. */
  readonly keys = [];
  private readonly created: string[] = [];
  /** So many of the created keys must be gone. */
  private flushed = 0;
  private serial = 0;

  async finish(checker: Talker): Promise<void> {
    const { flushed } = this;
    if (flushed === 0) return;
    this.checkGone(numberOf(await checker.askSurely([SELECT, ['EXISTS', ...this.created.slice(0, flushed)]])));
    checker.move();
  }

  protected async turn(talker: Talker): Promise<void> {
    if (this.random.chance(0.94)) await this.create(talker);
    else await this.flush(talker);
  }

  private async create(talker: Talker): Promise<void> {
    const pair = [0, 1].map(() => `doomed${++this.serial}${this.world.swarm.tag}`);
    const told = await talker.ask([SELECT, ['MSET', ...pair.flatMap((key) => [key, 'v'])]]);
    if (told.kind === 'done') this.created.push(...pair);
  }

  private async flush(talker: Talker): Promise<void> {
    const before = this.created.length;
    if (before === 0 || (await talker.ask([SELECT, ['FLUSHDB']])).kind !== 'done') return;
    this.flushed = Math.max(this.flushed, before);
    const told = await talker.ask([SELECT, ['EXISTS', ...this.created.slice(Math.max(0, before - 8), before)]]);
    if (told.kind === 'done') this.checkGone(numberOf(told.reply));
  }

  private checkGone(existing: number): void {
    if (existing > 0) this.world.violation(`${existing} keys exist although they were flushed`);
  }
}
