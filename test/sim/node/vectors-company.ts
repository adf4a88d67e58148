/**
 * Clients add, move and remove the elements of a vector set, so that its partitions split. Every search must find each
 * permanent element exactly once. In the end, acknowledged additions are there and acknowledged removals are not.
 */

import { Company, elementsOf, MEETING_MS, together } from './company.ts';
import { ADMINISTERING, type RawReply, type Talker } from './talker.ts';

/** They almost fill the first partition. */
const PERMANENT = Array.from({ length: 60 }, (_, i) => `p${i}`);

export class VectorsCompany extends Company {
  private readonly key = `vectors${this.world.swarm.tag}`;
  readonly keys = [this.key];
  private readonly search = ['VSIM', this.key, 'ELE', 'p0', 'COUNT', '10000'];
  private readonly added: string[] = [];
  private readonly removed: string[] = [];
  private names = 0;

  override async prepare(checker: Talker): Promise<void> {
    await checker.sleep(MEETING_MS);
    await checker.askSurely([this.addition('p0')], ADMINISTERING);
    await checker.askSurely(together(...PERMANENT.map((name) => this.addition(name))));
  }

  async finish(checker: Talker): Promise<void> {
    const found = await this.auditAll(checker);
    for (const name of this.added) if (!found.has(name)) this.world.violation(`the added vector ${name} is lost`);
    for (const name of this.removed) if (found.has(name)) this.world.violation(`the removed vector ${name} is back`);
  }

  override async auditCopy(checker: Talker): Promise<void> {
    await this.auditAll(checker);
  }

  protected async turn(talker: Talker): Promise<void> {
    const dice = this.random.next();
    if (dice < 0.5 || this.added.length === 0) {
      const name = `e${this.names++}`;
      if ((await talker.ask([this.addition(name)])).kind === 'done') this.added.push(name);
    } else if (dice < 0.6) {
      const name = this.added.shift() as string;
      if ((await talker.ask([['VREM', this.key, name]])).kind === 'done') this.removed.push(name);
    } else if (dice < 0.8) await talker.ask([this.addition(this.random.pick(PERMANENT))]);
    else {
      const told = await talker.ask([this.search]);
      if (told.kind === 'done') this.audit(told.reply);
    }
  }

  private addition(name: string): string[] {
    const values = Array.from({ length: 3 }, () => String(this.random.below(200) - 100));
    return ['VADD', this.key, 'VALUES', '3', ...values, name];
  }

  private async auditAll(checker: Talker): Promise<Set<RawReply>> {
    const reads = together(this.search, ['VRANGE', this.key, '-', '+'], ['VCARD', this.key]);
    const [matches, range, count] = elementsOf(await checker.askSurely(reads));
    const [found, names] = [this.audit(matches), elementsOf(range)];
    if (found.size !== count || names.length !== count || !names.every((name) => found.has(name)))
      this.world.violation('VSIM, VRANGE and VCARD disagree');
    return found;
  }

  private audit(matches: RawReply | undefined): Set<RawReply> {
    const found = new Set(elementsOf(matches));
    if (found.size !== elementsOf(matches).length) this.world.violation('VSIM has found an element twice');
    if (!PERMANENT.every((name) => found.has(name))) this.world.violation('VSIM has missed a permanent element');
    return found;
  }
}
