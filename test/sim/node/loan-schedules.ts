/** Schedules (schedules.ts) in which bytes are needed after their loan has ended (src/util/loans.ts). */

import type { ReplyText } from './operation.ts';
import { Stage } from './stage.ts';

const LAG_US = 3_000;

/** It moves the next command so far into the read buffer that no later read overwrites it by chance. */
const PADDING = ['ECHO', 'p'.repeat(8_000)];

/** A message is published while its subscriber's next SUBSCRIBE waits for the other nodes. */
export async function waitingSubscriber(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  for (const from of stage.machines) for (const to of stage.machines) stage.network.lag(from.name, to.name, LAG_US);
  const heard: ReplyText[] = [];
  const subscriber = stage.connect(0, { onOpen() {}, onReply: (reply) => void heard.push(reply), onBroken() {} });
  const publisher = stage.connect(0, { onOpen() {}, onReply() {}, onBroken() {} });
  await stage.until(() => subscriber.isOpen && publisher.isOpen, 'the clients connect');
  subscriber.send([['SUBSCRIBE', 'news']]);
  await stage.until(() => heard.length === 1, 'the client has subscribed');
  // A subscription waits only for nodes that publish.
  await stage.ask(1, 'PUBLISH', 'other', 'hello');
  await stage.loop.advance(100);
  subscriber.send([['SUBSCRIBE', 'more']]);
  await stage.loop.advance(1);
  publisher.send([PADDING, ['PUBLISH', 'news', 'hello']]);
  await stage.until(() => heard.length === 3, 'the message arrives');
  return heard[2] === '[$message $news $hello]' ? undefined : `the subscriber has got ${heard.join(' ')}`;
}
