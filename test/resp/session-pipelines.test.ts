/** Pipelines whose replies come later, as in a cluster: every command is answered, in order. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { OK } from '../../src/commands/reply.ts';
import { HELD_INPUT_MAX_BYTES } from '../../src/resp/limits.ts';
import { AFTER_PENDING, PendingReply } from '../../src/dispatch/pending-reply.ts';
import { Prng } from '../sim/prng.ts';
import { FakeRespServer } from '../support/fake-resp-server.ts';
import { encodeCommand } from '../support/raw-client.ts';

const SEEDS = 40;
const COMMANDS = 30;
const KINDS = ['now', 'promise', 'pending', 'alone'];
const SIZES = [1, 1, 1_000, HELD_INPUT_MAX_BYTES - 30, HELD_INPUT_MAX_BYTES, 5 * HELD_INPUT_MAX_BYTES];

async function runPipeline(seed: number): Promise<string> {
  const random = new Prng(seed);
  const unanswered: (() => void)[] = [];
  const resp = await FakeRespServer.open((_client, args) => {
    const [kind, number] = [args.text(0), Number(args.text(1))];
    if (kind === 'now') return number;
    if (kind === 'promise') return new Promise((resolve) => unanswered.push(() => resolve(number)));
    if (kind === 'alone' && unanswered.length > 0) return AFTER_PENDING;
    const pending = new PendingReply();
    unanswered.push(() => pending.settle(number));
    return pending;
  });
  const commandOf = (i: number): Uint8Array =>
    encodeCommand([random.pick(KINDS), `${i}`, 'v'.repeat(random.pick(SIZES))]);
  let input = Buffer.concat(Array.from({ length: COMMANDS }, (_, i) => commandOf(i)));
  const client = resp.newConnection();
  for (;;) {
    const maySend = input.length > 0 && !client.isPaused;
    if (maySend && (unanswered.length === 0 || random.chance(0.8))) {
      const length = random.pick([100, 20_000, 200_000]);
      client.send(input.subarray(0, length));
      input = input.subarray(length);
    } else if (unanswered.length > 0) unanswered.splice(random.between(0, unanswered.length - 1), 1)[0]?.();
    else return client.received;
    await resp.settle();
  }
}

test(`pipelines of mixed sizes are answered whole and in order, seeds 1 to ${SEEDS}`, async () => {
  const replies = Array.from({ length: COMMANDS }, (_, i) => `:${i}\r\n`).join('');
  for (let seed = 1; seed <= SEEDS; seed++) assert.equal(await runPipeline(seed), replies, `seed ${seed}`);
});

test('with replies off, a command that fails at once does not hold up the connection', async () => {
  const resp = await FakeRespServer.open(({ connection }, args) => {
    const word = args.text(0);
    if (word === 'on' || word === 'off') {
      connection.setReplyMode(word);
      return OK;
    }
    const pending = new PendingReply();
    pending.settle(1);
    return pending;
  });
  const client = resp.newConnection();
  client.send('off\r\nfails\r\non\r\n');
  await resp.settle();
  assert.equal(client.received, '+OK\r\n');
});

test('a protocol error is reported after the replies to the commands before it', async () => {
  const pending = new PendingReply();
  const resp = await FakeRespServer.open(() => pending);
  const client = resp.newConnection();
  client.send('slow\r\n*x\r\n');
  await resp.settle();
  pending.settle(1);
  await resp.settle();
  assert.equal(client.received, ':1\r\n-ERR Protocol error: invalid multibulk length\r\n');
  assert.ok(client.isEnded);
});
