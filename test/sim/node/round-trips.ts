/** Times pipelines in a simulated cluster whose nodes are far apart, so that a test can count round trips. */

import assert from 'node:assert/strict';
import type { ReplyText } from './operation.ts';
import { sendPipeline } from './pipeline-schedules.ts';
import { Stage } from './stage.ts';

export const ROUND_TRIP_MS = 20;

export async function distantNodes(nodes: number, seed: number, replicas = 3, later = 0): Promise<Stage> {
  const stage = (await Stage.open({ nodes, seed, replicas, later, appendfsync: 'everysec' })).withFastDisks();
  const { machines, network } = stage;
  for (const from of machines) for (const to of machines) network.lag(from.name, to.name, ROUND_TRIP_MS * 500);
  await stage.loop.advance(3_000);
  return stage;
}

export async function repliesTo(stage: Stage, index: number, commands: readonly string[][]): Promise<ReplyText[]> {
  const replies = sendPipeline(stage, index, commands);
  await stage.until(() => replies.length === commands.length, 'all commands are answered', 1);
  return replies;
}

/** The virtual time that a pipeline takes at the first node, in ms. */
export async function msOf(stage: Stage, commands: readonly string[][]): Promise<number> {
  const startUs = stage.loop.nowUs;
  for (const reply of await repliesTo(stage, 0, commands)) assert.doesNotMatch(reply, /^-/);
  return (stage.loop.nowUs - startUs) / 1_000;
}

/** Ten copies of the commands, in which `#` stands for the copy's number. */
export function tenfold(...commands: (string | string[])[]): string[][] {
  const words = commands.map((each) => (typeof each === 'string' ? each.split(' ') : each));
  return Array.from({ length: 10 }, (_, i) =>
    words.map((each) => each.map((word) => word.replace('#', `${i}`))),
  ).flat();
}

/** Keeps a pipeline in flight at the node until the result is called, which returns all replies. */
export function keepBusy(stage: Stage, index: number, next: () => readonly string[][]): () => Promise<ReplyText[]> {
  const replies: ReplyText[] = [];
  let sent = 0;
  let isOn = true;
  const send = (): void => {
    if (!isOn || replies.length < sent) return;
    const commands = next();
    sent += commands.length;
    client.send(commands);
  };
  const onReply = (reply: ReplyText): void => {
    replies.push(reply);
    send();
  };
  const client = stage.connect(index, { onOpen: send, onReply, onBroken: () => {} });
  return async () => {
    isOn = false;
    await stage.until(() => replies.length === sent, 'all commands are answered');
    return replies;
  };
}
