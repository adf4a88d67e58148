/** Directed schedules about chained batches (src/routing/pipeline/chain-node.ts); see schedules.ts. */

import { must } from '../../../src/util/assert.ts';
import type { ReplyText } from './operation.ts';
import { sendPipeline } from './pipeline-schedules.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';

const SLOW_MS = 50;

/** Three nodes with one replica for each key. In commands, `a`, `b` and `c` stand for a key of each, whose value is 0. */
export async function threeShards(seed: number) {
  const options = { nodes: 3, replicas: 1, seed, appendfsync: 'everysec', requestTimeoutMs: 5_000 };
  const stage = (await Stage.open(options)).withFastDisks();
  const candidates = Array.from({ length: 64 }, (_, i) => `key${i}`);
  const keyOf = (name: string): string =>
    must(
      candidates.find((key) => stage.replicasOf(key)[0] === 'abc'.indexOf(name)),
      'a key of the node',
    );
  const words = (command: string): string[] => command.replaceAll(/\b[abc]\b/g, keyOf).split(' ');
  const ask = (index: number, command: string) => stage.ask(index, ...words(command));
  for (const name of 'abc') await ask(0, `SET ${name} 0`);
  await stage.loop.advance(3_000);
  return {
    stage,
    ask,
    lag: (from: number, to: number, ms = SLOW_MS) => stage.network.lag(machineName(from), machineName(to), ms * 1_000),
    /** Sends a pipeline. The result waits for its replies, and returns the first word of each. */
    send: (index: number, ...commands: string[]): (() => Promise<ReplyText>) => {
      const replies = sendPipeline(stage, index, commands.map(words));
      return async () => {
        await stage.until(() => replies.length === commands.length, 'the pipeline is answered', 1);
        return replies.map((reply) => (reply.startsWith('-') ? reply.split(' ')[0] : reply)).join(' ');
      };
    },
  };
}

function unless(expected: string, ...replies: (ReplyText | undefined)[]): string | undefined {
  return replies.join(' ') === expected ? undefined : `the replies were ${replies.join(' ')} instead of ${expected}`;
}

/** A client sees the write at the last node while the answer is on its way, and then reads the earlier writes. */
async function readBehindChain(seed: number): Promise<string | undefined> {
  const { stage, ask, lag, send } = await threeShards(seed);
  lag(2, 1);
  lag(1, 0);
  const replies = send(0, 'INCR b', 'INCR a', 'INCR c');
  await stage.loop.advance(SLOW_MS / 2);
  const seen = [await ask(2, 'GET c'), await ask(1, 'GET b'), await send(2, 'GET a', 'GET c')()];
  return unless('$1 $1 $1 $1 :1 :1 :1', ...seen, await replies());
}

/** Each of two clients writes one key and then reads the other's. The first has already read, so the second must wait. */
async function crossedChains(seed: number): Promise<string | undefined> {
  const { stage, ask, lag, send } = await threeShards(seed);
  lag(0, 1);
  const first = send(0, 'INCR b', 'GET a');
  await stage.loop.advance(SLOW_MS / 5);
  return unless(':1 :1 $1 :1 $0', await send(2, 'INCR a', 'INCR c')(), await ask(1, 'GET b'), await first());
}

/** The last node cuts the batch at an error, after the others have prepared later writes. */
async function cutChain(seed: number): Promise<string | undefined> {
  const { send } = await threeShards(seed);
  return unless(
    ':1 :1 -WRONGTYPE :2 :2 :1',
    await send(0, 'INCR b', 'INCR a', 'LPOP c', 'INCR a', 'INCR b', 'INCR c')(),
  );
}

/** The request reaches the last node after the client's node has given it up, and has run the commands again. */
async function lateChain(seed: number): Promise<string | undefined> {
  const { stage, ask, lag, send } = await threeShards(seed);
  lag(1, 2, 300);
  await stage.loop.advance(3_000);
  lag(1, 2, 700);
  const replies = send(0, 'GET b', 'INCR c', 'INCR a');
  await stage.loop.advance(10);
  stage.network.resetBetween(must(stage.machines[0], 'a machine').host, must(stage.machines[1], 'a machine').host);
  await stage.loop.advance(3_000);
  return unless('$0 :1 :1 $1', await replies(), await ask(2, 'GET c'));
}

/** The last node has written, and its answer is lost. Only the commands behind its write may run again. */
async function lostChainAnswer(seed: number): Promise<string | undefined> {
  const { stage, ask, lag, send } = await threeShards(seed);
  lag(2, 1);
  const replies = send(0, 'INCR b', 'INCR a', 'INCR c', 'INCR b', 'GET c');
  await stage.loop.advance(SLOW_MS / 2);
  stage.network.resetBetween(must(stage.machines[1], 'a machine').host, must(stage.machines[2], 'a machine').host);
  return unless('-NOQUORUM -NOQUORUM -UNCERTAIN :1 $1 [$0 $1 $1]', await replies(), await ask(0, 'MGET a b c'));
}

export const chainSchedules = { readBehindChain, crossedChains, cutChain, lateChain, lostChainAnswer };
