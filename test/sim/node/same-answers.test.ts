/** A cluster answers random commands as a standalone node does, while their clients subscribe, block and loop in scripts. */

import assert from 'node:assert/strict';
import { encode } from '../../../redis-compat-tests/harness/connection.ts';
import { show, TreeDecoder } from '../../../redis-compat-tests/harness/tree.ts';
import type { Connection } from '../../../src/env/env.ts';
import { Prng } from '../prng.ts';
import { BLOCK_MS, BLOCKING, LIBRARY, PUSHES, RandomForms } from './random-forms.ts';
import { scenario } from './scenario.ts';
import { CLIENT_PORT, machineName } from './setting.ts';
import { Stage } from './stage.ts';

const ROUNDS = 16;
const PIPELINED_FORMS = 25;
const MESSAGES = 8;

/** A connection to the first node, in either protocol. Messages are kept by channel, since only those have an order. */
class Recorder {
  readonly heard = { replies: [] as string[], news: [] as string[], far: [] as string[] };
  private readonly stage: Stage;
  private readonly unanswered: string[] = [];
  private connection: Connection | undefined;

  constructor(stage: Stage, name: string) {
    this.stage = stage;
    const decoder = new TreeDecoder();
    const onData = (bytes: Uint8Array, end: number): void => {
      for (const tree of decoder.feed(Buffer.from(bytes.subarray(0, end)))) this.note(show(tree));
    };
    stage.network.of(stage.network.addHost(name, false), stage.loop.life()).connect({
      host: machineName(0),
      port: CLIENT_PORT,
      onOpen: (connection) => {
        this.connection = connection;
        return { onData, onDrain() {}, onClose() {} };
      },
      onFail: assert.ifError,
    });
  }

  async send(commands: readonly string[][]): Promise<void> {
    await this.stage.until(() => this.connection !== undefined, 'the client connects');
    for (const words of commands) this.unanswered.push(words.join(' ').slice(0, 400));
    this.connection?.write(Buffer.concat(commands.map(encode)));
  }

  answered(): Promise<void> {
    return this.stage.until(() => this.unanswered.length === 0, 'all commands are answered', 5);
  }

  private note(text: string): void {
    if (text.includes('message')) this.heard[text.includes('news') ? 'news' : 'far'].push(text);
    else {
      const command = this.unanswered.shift();
      if (command !== 'HELLO 3') this.heard.replies.push(`${command}: ${text}`);
    }
  }
}

async function heardOn(nodes: number, replicas: number, seed: number): Promise<string[]> {
  const stage = (await Stage.open({ nodes, replicas, seed, appendfsync: 'everysec' })).withFastDisks();
  const forms = new RandomForms(new Prng(seed));
  const clients = ['worker', 'listener', 'waiter'].map((name) => new Recorder(stage, name));
  const [worker, listener, waiter] = clients as [Recorder, Recorder, Recorder];
  const publisher = stage.connect(nodes - 1, { onOpen() {}, onReply() {}, onBroken() {} });
  const subscriptions = ['news', 'far'].map((channel) => ['SUBSCRIBE', channel]);
  await worker.send([['HELLO', '3'], ['FUNCTION', 'LOAD', LIBRARY], ...subscriptions]);
  await listener.send(subscriptions);
  for (let round = 0; round < ROUNDS; round++) {
    for (const client of clients) await client.answered();
    // A client without subscriptions may take other paths.
    const commands = Array.from({ length: PIPELINED_FORMS }, () => forms.any()).flat();
    if (round % 2 === 0) await worker.send(commands);
    else await waiter.send(commands.filter(([name]) => name?.endsWith('SUBSCRIBE') !== true));
    for (let i = 0; i < MESSAGES; i++) {
      publisher.send(forms.of(['PUBLISH far text@']));
      await listener.send(forms.of(['SUBSCRIBE room@', 'PSUBSCRIBE room@*', 'UNSUBSCRIBE room@', 'PING @', 'GET #']));
      await stage.loop.advance(0.3);
    }
    for (const client of clients) await client.answered();
    await waiter.send(forms.of(BLOCKING));
    for (let i = 0; i < 3; i++) {
      await stage.loop.advance(BLOCK_MS / 5);
      await stage.askAll(nodes - 1, forms.of(PUSHES));
    }
  }
  await waiter.answered();
  assert.deepEqual([worker.heard.far.length, listener.heard.far.length], [ROUNDS * MESSAGES, ROUNDS * MESSAGES]);
  return clients.flatMap(({ heard }) => Object.values(heard).flat());
}

for (const [nodes, replicas] of [
  [3, 3],
  [5, 3],
  [2, 1],
] as const) {
  scenario(`${nodes} nodes answer as one does`, async (seed) => {
    const [actual, expected] = [await heardOn(nodes, replicas, seed), await heardOn(1, 1, seed)];
    for (const [i, line] of expected.entries()) assert.equal(actual[i], line);
    assert.equal(actual.length, expected.length);
  });
}
