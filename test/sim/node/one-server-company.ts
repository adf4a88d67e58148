/**
 * With this company all nodes run with `emulate-standalone`, so the other clients judge its errors too. No client id occurs
 * twice. After the faults all nodes have the same setting, list the same subscribers, and count them in PUBLISH.
 */

import { Company, elementsOf, numberOf } from './company.ts';
import { RespClient } from './resp-client.ts';
import { CLIENT_PORT } from './setting.ts';
import type { Talker } from './talker.ts';

const SETTING = 'slowlog-max-len';
const CHANNEL = 'counted';
const PING_MS = 300;
/** Within this the subscribers have reconnected, and each node has read the settings. */
const CALM_MS = 3_000;

export class OneServerCompany extends Company {
  readonly keys: readonly string[] = [];
  private readonly ids = new Set<number>();
  private readonly refused = new Set<number>();
  private value = 1_000;
  private isOver = false;

  override async prepare(): Promise<void> {
    const { network, loop, targets } = this.world;
    const life = loop.life();
    const sockets = network.of(network.addHost('counted subscribers', false), life);
    const subscribe = (host: string): void => {
      // Only a write shows that the node has lost its power.
      const ping = (): void => {
        if (!client.isOpen || this.isOver) return;
        client.send([['SUBSCRIBE', CHANNEL]]);
        life.after(PING_MS, ping);
      };
      const onBroken = (): void => {
        if (!this.isOver) life.after(PING_MS, () => subscribe(host));
      };
      const client = new RespClient(sockets, { host, port: CLIENT_PORT }, { onOpen: ping, onReply() {}, onBroken });
    };
    for (const host of targets) subscribe(host);
  }

  async finish(checker: Talker): Promise<void> {
    const { world } = this;
    await checker.sleep(CALM_MS);
    const values = new Set<number>();
    for (const node of world.targets) {
      checker.move(node);
      values.add(numberOf(elementsOf(await checker.askSurely([['CONFIG', 'GET', SETTING]]))[1]));
      const counts = [
        numberOf(elementsOf(await checker.askSurely([['PUBSUB', 'NUMSUB', CHANNEL]]))[1]),
        numberOf(await checker.askSurely([['PUBLISH', CHANNEL, 'x']])),
        String(await checker.askSurely([['CLIENT', 'LIST']])).match(/ sub=1 /g)?.length,
      ];
      if (new Set(counts).size > 1)
        world.violation(`NUMSUB, PUBLISH and CLIENT LIST at ${node} count ${counts.join()}`);
    }
    if (values.size > 1) world.violation(`the nodes have the settings ${[...values].join()}`);
    for (const value of values)
      if (this.refused.has(value)) world.violation(`the refused setting ${value} is in force`);
    this.isOver = true;
  }

  protected async turn(talker: Talker): Promise<void> {
    if (this.random.chance(0.2)) {
      const value = ++this.value;
      const told = await talker.ask([['CONFIG', 'SET', SETTING, String(value)]]);
      if (told.kind === 'nothing') this.refused.add(value);
      return;
    }
    talker.move();
    // A node that is no member yet fails the PING, and its ids count only there.
    const [, reply] = (await talker.askAll([['PING'], ['CLIENT', 'ID']])) ?? [];
    if (reply === undefined) return;
    const id = numberOf(reply);
    if (this.ids.has(id)) this.world.violation(`two clients have the id ${id}`);
    this.ids.add(id);
  }
}
