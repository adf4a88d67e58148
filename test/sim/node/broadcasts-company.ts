/** Publishes numbered messages, with a subscriber at every node. The delivery of each is judged like a command. */

import type { Prng } from '../prng.ts';
import type { Call } from './call-log.ts';
import { Company, elementsOf, numberOf } from './company.ts';
import { RespClient } from './resp-client.ts';
import { CLIENT_PORT } from './setting.ts';
import type { RawReply, Talker, TalkerWorld } from './talker.ts';

const CHANNEL = 'broadcast';
const RECONNECT_MS = 100;

type Delivery = { -readonly [Field in keyof Call]: Call[Field] };

export class BroadcastsCompany extends Company {
  readonly keys: readonly string[] = [];
  /** For each node with a confirmed subscriber, the messages that it has yet to get, by their number. */
  private readonly awaited = new Map<string, Map<number, Delivery>>();
  private published = 0;

  constructor(world: TalkerWorld, options: { readonly name: string; readonly random: Prng }) {
    super(world, { ...options, clients: 2 });
  }

  override async prepare(checker: Talker): Promise<void> {
    const { network, loop, targets } = this.world;
    const life = loop.life();
    const sockets = network.of(network.addHost('subscribers', false), life);
    const subscribe = (node: string): void => {
      const seen = new Set<number>();
      const client: RespClient = new RespClient(
        sockets,
        { host: node, port: CLIENT_PORT },
        {
          onOpen: () => client.send([['SUBSCRIBE', CHANNEL]]),
          onReply: (_, raw) => this.heard(node, seen, elementsOf(raw as RawReply)),
          onBroken: () => {
            this.awaited.delete(node);
            life.after(RECONNECT_MS, () => subscribe(node));
          },
        },
      );
      // Only a write shows that the node has lost its power.
      const ping = (): void => {
        if (!client.isOpen || !this.world.isOpen()) return;
        client.send([['PING']]);
        life.after(2 * RECONNECT_MS, ping);
      };
      life.after(4 * RECONNECT_MS, ping);
    };
    for (const node of targets) subscribe(node);
    await checker.sleep(RECONNECT_MS);
  }

  finish(): Promise<void> {
    if (this.awaited.size === 0) this.world.violation('no node has a subscriber');
    return Promise.resolve();
  }

  protected async turn(talker: Talker): Promise<void> {
    const { targets, loop, callLog } = this.world;
    const origin = this.random.pick(targets);
    const number = ++this.published;
    const text = `the delivery of message ${number} from ${origin}`;
    talker.move(origin);
    await talker.ask([['PING']]);
    const startMs = loop.nowUs / 1000;
    for (const [node, awaited] of this.awaited) {
      // A message that never arrives is excused only by a failure that begins while it is on its way.
      const delivery = {
        client: 'subscriber',
        node,
        origin,
        text,
        startMs,
        endMs: startMs + 50,
        blockMs: 0,
        reply: undefined,
      };
      awaited.set(number, delivery);
      callLog?.calls.push(delivery);
    }
    await talker.ask([['PUBLISH', CHANNEL, String(number)]]);
  }

  private heard(node: string, seen: Set<number>, [kind, , message]: readonly RawReply[]): void {
    if (kind === 'subscribe') this.awaited.set(node, new Map());
    if (kind !== 'message') return;
    const number = numberOf(message);
    if (seen.has(number)) this.world.violation(`the subscriber at ${node} got message ${number} twice`);
    seen.add(number);
    const delivery = this.awaited.get(node)?.get(number);
    if (delivery === undefined) return;
    delivery.endMs = this.world.loop.nowUs / 1000;
    delivery.reply = String(number);
  }
}
