/**
 * Clients add samples to a time series with a compaction rule. Its destination must always agree with it, both must be
 * found by their label, and no acknowledged sample may be lost.
 */

import { Company, elementsOf, MEETING_MS, together } from './company.ts';
import { ADMINISTERING, type RawReply, type Talker } from './talker.ts';

const AGGREGATION = ['AGGREGATION', 'max', '4'];

export class CompactionsCompany extends Company {
  private readonly source = `samples${this.world.swarm.tag}`;
  private readonly destination = `maxima${this.world.swarm.tag}`;
  readonly keys = [this.destination, this.source];
  private readonly both = together(
    ['TS.RANGE', this.source, '-', '+', ...AGGREGATION],
    ['TS.RANGE', this.destination, '-', '+', 'LATEST'],
  );
  private readonly added: number[] = [];
  private time = 100;

  override async prepare(checker: Talker): Promise<void> {
    await checker.sleep(MEETING_MS);
    for (const key of this.keys)
      await checker.askSurely([['TS.CREATE', key, 'CHUNK_SIZE', '48', 'LABELS', 'of', 'sim']], ADMINISTERING);
    await checker.askSurely([['TS.CREATERULE', this.source, this.destination, ...AGGREGATION]], ADMINISTERING);
    // These samples nearly fill the head, so that the series soon moves into cells.
    await checker.askSurely([['TS.MADD', ...Array.from({ length: 60 }, (_, time) => this.sample(time)).flat()]]);
  }

  async finish(checker: Talker): Promise<void> {
    await this.auditCopy(checker);
    const samples = elementsOf(await checker.askSurely([['TS.RANGE', this.source, '-', '+']]));
    const times = new Set(samples.map((sample) => elementsOf(sample)[0]));
    for (const time of this.added) if (!times.has(time)) this.world.violation(`the sample at ${time} is lost`);
  }

  override async auditCopy(checker: Talker): Promise<void> {
    this.audit(await checker.askSurely(this.both));
  }

  protected async turn(talker: Talker): Promise<void> {
    const dice = this.random.next();
    if (dice < 0.7) {
      const time = this.time++;
      if ((await talker.ask([['TS.ADD', ...this.sample(time)]])).kind === 'done') this.added.push(time);
    } else if (dice < 0.9) {
      const told = await talker.ask(this.both);
      if (told.kind === 'done') this.audit(told.reply);
    } else {
      const told = await talker.ask([['TS.MGET', 'FILTER', 'of=sim']]);
      if (told.kind === 'done' && elementsOf(told.reply).length !== this.keys.length)
        this.world.violation('TS.MGET has not found each series once');
    }
  }

  private sample(time: number): string[] {
    return [this.source, String(time), String(this.random.next())];
  }

  private audit(reply: RawReply): void {
    const [computed, stored] = elementsOf(reply).map((range) => JSON.stringify(range));
    if (computed !== stored) this.world.violation('a compaction differs from its source');
  }
}
