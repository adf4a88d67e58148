/**
 * Clients move amounts between a string, a hash, a sorted set and a JSON document, while policies for these keys are set
 * and removed. The sum stays zero, every acknowledged transfer is counted once, and no key gets a deadline, because all
 * exist before any policy. An index over the document must show its present amount.
 */

import { Company, elementsOf, MEETING_MS, numberOf, together } from './company.ts';
import { ADMINISTERING, type RawReply, type Talker } from './talker.ts';

const PREFIX = 'ruled:';
const POLICIES = [
  ['CONFLICT', 'crdt'],
  ['CONFLICT', 'crdt', 'TTL', '50'],
  ['TTL', '50'],
  ['CONFLICT', 'siblings'],
  ['LEVEL', 'quorum'],
];

export class PoliciesCompany extends Company {
  readonly keys = ['string', 'hash', 'sorted', 'json', 'count'].map((name) => PREFIX + name + this.world.swarm.tag);
  private acknowledged = 0;
  private unknown = 0;

  override async prepare(checker: Talker): Promise<void> {
    const [, hash = '', , json = '', count = ''] = this.keys;
    const filler = Array.from({ length: 40 }, (_, i) => [`field${i}`, 'x'.repeat(100)]).flat();
    await checker.sleep(MEETING_MS);
    await checker.askSurely([['JSON.SET', json, '$', '{"n":0}']], ADMINISTERING);
    await checker.askSurely([['HSET', hash, ...filler]]);
    await checker.askSurely(together(...this.additions.map((add) => add('0')), ['SET', count, '0']));
    const schema = ['ON', 'JSON', 'PREFIX', '1', PREFIX, 'SCHEMA', '$.n', 'AS', 'n', 'NUMERIC'];
    await checker.askSurely([['FT.CREATE', 'ruled', ...schema]], ADMINISTERING);
  }

  async finish(checker: Talker): Promise<void> {
    const count = await this.auditAll(checker);
    if (count < this.acknowledged || count > this.acknowledged + this.unknown)
      this.world.violation(`${count} transfers were made of ${this.acknowledged} and ${this.unknown} unknown ones`);
    // The final writes overwrite these keys, which a TTL would then remove.
    await checker.askSurely([['KV.POLICY', 'DEL', PREFIX]], ADMINISTERING);
  }

  override async auditCopy(checker: Talker): Promise<void> {
    await this.auditAll(checker);
  }

  /** Returns the number of transfers. */
  private async auditAll(checker: Talker): Promise<number> {
    const replies = elementsOf(await checker.askSurely(this.look));
    const [, , , amount = 0, count = 0] = this.audit(replies);
    const found = await checker.askSurely([['FT.SEARCH', 'ruled', `@n:[${amount} ${amount}]`, 'NOCONTENT']]);
    if (elementsOf(found)[0] !== 1) this.world.violation(`the index does not find the document with ${amount}`);
    return count;
  }

  protected async turn(talker: Talker): Promise<void> {
    const { random } = this;
    const dice = random.next();
    if (dice < 0.06) await talker.ask([['KV.POLICY', 'SET', PREFIX, ...random.pick(POLICIES)]], ADMINISTERING);
    else if (dice < 0.09) await talker.ask([['KV.POLICY', 'DEL', PREFIX]], ADMINISTERING);
    else if (dice < 0.7) await this.transfer(talker);
    else {
      const told = await talker.ask(this.look);
      if (told.kind === 'done') this.audit(elementsOf(told.reply));
    }
  }

  private async transfer(talker: Talker): Promise<void> {
    const [take, give] = this.random.shuffle(this.additions) as [Addition, Addition];
    const amount = 1 + this.random.below(100);
    const told = await talker.ask(together(take(String(-amount)), give(String(amount)), ['INCR', this.keys[4] ?? '']));
    this.acknowledged += Number(told.kind === 'done');
    this.unknown += Number(told.kind === 'unknown');
  }

  private get additions(): Addition[] {
    const [string = '', hash = '', sorted = '', json = ''] = this.keys;
    return [
      (amount) => ['INCRBY', string, amount],
      (amount) => ['HINCRBY', hash, 'n', amount],
      (amount) => ['ZINCRBY', sorted, amount, 'n'],
      (amount) => ['JSON.NUMINCRBY', json, '.n', amount],
    ];
  }

  private get look(): (readonly string[])[] {
    const [string = '', hash = '', sorted = '', json = '', count = ''] = this.keys;
    const reads = [
      ['GET', string],
      ['HGET', hash, 'n'],
      ['ZSCORE', sorted, 'n'],
      ['JSON.GET', json, '.n'],
      ['GET', count],
    ];
    return together(...reads, ...this.keys.map((key) => ['PTTL', key]));
  }

  private audit(replies: readonly RawReply[]): number[] {
    const numbers = replies.map(numberOf);
    const amounts = numbers.slice(0, 4);
    if (amounts.reduce((sum, each) => sum + each) !== 0)
      this.world.violation(`the amounts ${amounts.join(' ')} under changing policies do not make zero`);
    if (numbers.slice(this.keys.length).some((ttl) => ttl !== -1))
      this.world.violation('a key that is older than its policy has got a deadline, or is gone');
    return numbers;
  }
}

type Addition = (amount: string) => readonly string[];
