/**
 * Clients that pipeline writes and reads of different keys, with values of mixed sizes. Each client writes keys of its own,
 * increments shared counters, and reads them all. The commands of a pipeline must take effect in the order sent (pipeline-history.ts).
 */

import { CERTAIN_REFUSALS, UNKNOWN } from './client.ts';
import { Company } from './company.ts';
import { padded, replyText, unpadded } from './operation.ts';
import { orderViolations, type Pipeline, type PipelinedCommand } from './pipeline-history.ts';
import type { RawReply, Talker } from './talker.ts';

const KEYS_PER_CLIENT = 6;

/** Too long for a direct change; and longer than the input that a waiting connection keeps. */
const LONG_BYTES = 17_000;
const HUGE_BYTES = 70_000;

export class PipelinesCompany extends Company {
  private readonly keysOf = new Map(this.talkers.map((talker, i) => [talker, this.keysOfClient(i)]));
  private readonly counters = ['string:count0', 'string:count1', 'hash:count2'].map(
    (key) => key + this.world.swarm.tag,
  );
  readonly keys = [...this.keysOf.values(), this.counters].flat();
  private readonly pipelines: Pipeline[] = [];
  private lastValue = 0;

  async finish(checker: Talker): Promise<void> {
    for (const key of this.keys) {
      const command = reading(key);
      const pipeline = this.begin(checker, [command]);
      this.note(command, await checker.askSurely([this.wordsOf([command])]));
      pipeline.answeredUs = this.world.loop.nowUs;
    }
    for (const wrong of orderViolations(this.pipelines)) this.world.violation(`pipelines: ${wrong}`);
  }

  protected async turn(talker: Talker): Promise<void> {
    const { random } = this;
    const own = this.keysOf.get(talker) as readonly string[];
    const theirs = this.keysOf.get(random.pick(this.talkers)) as readonly string[];
    const some = (keys: readonly string[]): string[] => keys.filter(() => random.chance(0.8));
    const writing = (key: string): PipelinedCommand => ({ ...reading(key), isWrite: true, value: ++this.lastValue });
    const increment = (): PipelinedCommand => ({ ...reading(random.pick(this.counters)), isWrite: true });
    const together = (keys: readonly string[], each: typeof reading): PipelinedCommand[] =>
      some(keys.filter((key) => key.startsWith('string:'))).map((key, i) => ({ ...each(key), isAttached: i > 0 }));
    const mixed = (): PipelinedCommand[] => {
      const kind = random.next();
      if (kind < 0.45) return [kind < 0.3 ? writing(random.pick(own)) : increment()];
      if (kind < 0.8) return [reading(random.pick(this.keys))];
      return kind < 0.95 ? together([...theirs, ...this.counters], reading) : together(own, writing);
    };
    // Keys are written first to last and read last to first, so that a reader would notice a write that comes too early.
    const dice = random.next();
    if (dice < 0.25) await this.send(talker, some(own).map(writing));
    else if (dice < 0.4) await this.send(talker, some(theirs).toReversed().map(reading));
    else if (dice < 0.5) for (const key of some(theirs).toReversed()) await this.send(talker, [reading(key)]);
    else if (dice < 0.6) await this.send(talker, together(theirs, reading));
    else if (dice < 0.65) await this.send(talker, together(own, writing));
    else if (dice < 0.92) await this.send(talker, Array.from({ length: random.between(2, 10) }, mixed).flat());
    // A change that leaves the value alone, and collides with the writer's.
    else await talker.ask([['PERSIST', random.pick(theirs)]]);
  }

  private keysOfClient(client: number): string[] {
    const { tag } = this.world.swarm;
    return Array.from(
      { length: KEYS_PER_CLIENT },
      (_, i) => `${i % 3 === 1 ? 'hash' : 'string'}:pipe${client}.${i}${tag}`,
    );
  }

  private async send(talker: Talker, commands: readonly PipelinedCommand[]): Promise<void> {
    // With a tag all keys are in one slot, so that order is enough.
    const order = this.world.swarm.tag !== '' && this.random.chance(0.5) ? 'SLOT' : 'DEFAULT';
    const pipeline = this.begin(talker, commands);
    const groups: PipelinedCommand[][] = [];
    for (const each of commands) {
      if (each.isAttached === true) groups.at(-1)?.push(each);
      else groups.push([each]);
    }
    const sent = groups.map((each) => this.commandsOf(each));
    // The talker judges a pipeline by its last reply; with PING there, it passes on all the others.
    const told = await talker.ask([['KV.ORDER', order], ...sent.flat(), ['PING']]);
    if (told.kind === 'nothing' && told.why === 'not connected') for (const each of commands) each.outcome = 'nothing';
    if (told.kind !== 'done') return;
    pipeline.answeredUs = this.world.loop.nowUs;
    let last = 0;
    for (const [i, group] of groups.entries()) {
      const reply = told.replies[(last += sent[i]?.length ?? 0)] ?? null;
      for (const [k, command] of group.entries())
        this.note(command, Array.isArray(reply) ? (reply[k] as RawReply) : reply);
    }
    this.world.note(`${talker.name} was answered ${unpadded(replyText(told.replies.slice(1, -1)))}`);
  }

  private begin({ name }: Talker, commands: readonly PipelinedCommand[]): Pipeline {
    const pipeline = { client: name, commands, sentUs: this.world.loop.nowUs, answeredUs: Number.POSITIVE_INFINITY };
    this.pipelines.push(pipeline);
    return pipeline;
  }

  /** Returns one of the ways to send the group atomically. The last command has its replies. */
  private commandsOf(group: readonly PipelinedCommand[]): string[][] {
    const dice = this.random.next();
    if (dice < 0.2) return [['MULTI'], ...group.map((each) => this.wordsOf([each])), ['EXEC']];
    const words = this.wordsOf(group);
    const keys = words.slice(1);
    if (dice < 0.25) return [['PUBLISH', 'pipelines', 'next'], words];
    if (dice > 0.55 || words[0] !== 'MGET') return [words];
    if (dice < 0.4) return [['EVAL', "return redis.call('MGET', unpack(KEYS))", `${keys.length}`, ...keys]];
    return [['EVAL_RO', "return redis.call('MGET', unpack(ARGV))", '0', ...keys]];
  }

  private wordsOf(group: readonly PipelinedCommand[]): string[] {
    const { key, isWrite, isCounter, value } = group[0] as PipelinedCommand;
    if (group.length > 1 && isWrite) return ['MSET', ...group.flatMap((each) => [each.key, String(each.value)])];
    if (group.length > 1) return ['MGET', ...group.map((each) => each.key)];
    const isHash = key.startsWith('hash:');
    // The long name makes the hash a large collection, which only its replicas can change.
    const field = isCounter === true ? padded('field', LONG_BYTES) : 'field';
    if (!isWrite) return isHash ? ['HGET', key, field] : ['GET', key];
    const dice = this.random.next();
    if (isCounter === true && isHash) return ['HINCRBY', key, field, '1'];
    if (isCounter === true)
      return dice < 0.2 ? ['EVAL', "return redis.call('INCR', KEYS[1])", '1', key] : ['INCR', key];
    const text = padded(String(value), dice < 0.01 ? HUGE_BYTES : dice < 0.08 ? LONG_BYTES : 0);
    return isHash ? ['HSET', key, 'field', text] : ['SET', key, text];
  }

  private note(command: PipelinedCommand, reply: RawReply): void {
    if (!(reply instanceof Error)) {
      command.outcome = 'done';
      if (!command.isWrite || command.isCounter === true) command.value = Number(unpadded(String(reply ?? 0)));
      return;
    }
    const text = replyText(reply);
    if (CERTAIN_REFUSALS.test(text)) command.outcome = 'nothing';
    else if (!UNKNOWN.test(text)) this.world.violation(`a pipelined command on ${command.key} was answered ${text}`);
  }
}

function reading(key: string): PipelinedCommand {
  return { key, isWrite: false, isCounter: key.includes(':count'), value: 0, outcome: 'unknown' };
}
