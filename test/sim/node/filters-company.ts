/** Clients add to a Bloom filter and a cuckoo filter. No read may miss an item whose addition was acknowledged. */

import { Company, elementsOf, MEETING_MS } from './company.ts';
import { ADMINISTERING, type RawReply, type Talker } from './talker.ts';

/** Each starts in its row's head, and soon moves into cells. */
const SIZES = { BF: ['ERROR', '0.000000001'], CF: ['CAPACITY', '8192'] };

const ITEMS_AT_ONCE = 8;
const ITEMS_READ = 40;

export class FiltersCompany extends Company {
  private readonly filters = Object.entries(SIZES).map(([family, size]) => ({
    family,
    size,
    key: `filter${family}${this.world.swarm.tag}`,
    added: ['first'],
  }));
  readonly keys = this.filters.map(({ key }) => key);
  private names = 0;

  override async prepare(checker: Talker): Promise<void> {
    await checker.sleep(MEETING_MS);
    for (const { family, key, size } of this.filters) {
      await checker.askSurely([[`${family}.INSERT`, key, ...size, 'ITEMS', 'first']], ADMINISTERING);
    }
  }

  async finish(checker: Talker): Promise<void> {
    for (const { family, key, added } of this.filters)
      this.audit(key, await checker.askSurely([[`${family}.MEXISTS`, key, ...added]]));
  }

  protected async turn(talker: Talker): Promise<void> {
    const { family, key, added } = this.random.pick(this.filters);
    if (this.random.chance(0.7)) {
      const items = Array.from({ length: ITEMS_AT_ONCE }, () => `item${this.names++}`);
      if ((await talker.ask([[`${family}.INSERT`, key, 'ITEMS', ...items]])).kind === 'done') added.push(...items);
    } else {
      const told = await talker.ask([[`${family}.MEXISTS`, key, ...added.slice(-ITEMS_READ)]]);
      if (told.kind === 'done') this.audit(key, told.reply);
    }
  }

  private audit(key: string, reply: RawReply | undefined): void {
    const found = elementsOf(reply);
    if (found.length === 0 || found.some((each) => each !== 1)) this.world.violation(`${key} has a false negative`);
  }
}
