/** Keeps this node connected to one peer, and greets it every second. Rows for the peer travel on this connection. */

import { Lifetime } from '../background/lifetime.ts';
import { retryMs } from '../background/retry.ts';
import { parseHostPort } from '../config/cluster-options.ts';
import { messageOf, monotonicMs } from '../env/env.ts';
import type { CentreId } from '../keyspace/rows/centre.ts';
import type { LinkState } from '../dispatch/link-control.ts';
import { must } from '../util/assert.ts';
import { addressesOf, type Peer, peerOf, withPeer } from './centre-record.ts';
import type { Channel } from './channel.ts';
import type { LinkDeps } from './link-deps.ts';
import { Refusal } from './messages.ts';

const GREETING_MS = 1_000;

const NO_ADDRESS = 'no address of it is known; give one with KV.LINK ADD';

export class PeerConnection {
  /** The round trip of the last greeting. */
  rttMs = 0;
  /** Why the last attempt has failed. Undefined after a success. */
  failure: { readonly reason: string; readonly isRefusal: boolean } | undefined = undefined;
  private readonly deps: LinkDeps;
  private readonly id: CentreId;
  private readonly afterAttempt: () => void;
  private greeted: Channel | undefined = undefined;
  private readonly channels = new Set<Channel>();
  /** Selects the address to dial. Nodes begin with different ones, which spreads their load over the peer's nodes. */
  private turn: number;
  private readonly life = new Lifetime();

  constructor(deps: LinkDeps, id: CentreId, afterAttempt: () => void) {
    this.deps = deps;
    this.id = id;
    this.afterAttempt = afterAttempt;
    this.turn = deps.site.self;
  }

  get state(): LinkState {
    const { records, greetings } = this.deps;
    const theirs = greetings.heard.get(this.id);
    const sides = [this.peer, theirs && peerOf(theirs, records.known?.id ?? 0)];
    if (this.failure !== undefined) return this.failure.isRefusal ? 'refused' : 'down';
    if (sides.some((side) => side?.isPaused === true)) return 'paused';
    return this.greeted !== undefined && sides.every((side) => side?.isReady === true) ? 'up' : 'starting';
  }

  /** The channel for rows, while the link is up. */
  get channel(): Channel | undefined {
    return this.state === 'up' ? this.greeted : undefined;
  }

  private get addresses(): string[] {
    const { peer } = this;
    return peer === undefined ? [] : addressesOf(peer);
  }

  private get peer(): Peer | undefined {
    const { known } = this.deps.records;
    return known && peerOf(known, this.id);
  }

  start(): void {
    this.deps.server.env.jobs.job({ name: 'link-greeting', isDetached: true }, async ({ sleep }) => {
      while (!this.life.isOver) {
        await this.greetOnce();
        if (!this.life.isOver) this.afterAttempt();
        const state = this.state;
        await sleep(state === 'up' || state === 'refused' ? GREETING_MS : 2 * retryMs.CATCH_UP);
      }
    });
  }

  /** Opens a further channel, for calls that would delay rows. The caller must `release` it. */
  async open(): Promise<Channel> {
    const { addresses } = this;
    if (addresses.length === 0) throw new Error(NO_ADDRESS);
    const address = parseHostPort(addresses[this.turn % addresses.length] as string);
    const channel = await this.deps.dial(must(address, 'stored addresses are valid'));
    this.channels.add(channel);
    try {
      if (this.life.isOver) throw new Error('the link was closed');
      await this.greet(channel);
      return channel;
    } catch (error) {
      this.release(channel);
      throw error;
    }
  }

  release(channel: Channel): void {
    this.channels.delete(channel);
    channel.close();
  }

  /**
   * Gives up the channel for rows after one of its calls has failed. A comparison loses its channel too, because it would wait
   * minutes for a peer that has lost power.
   */
  broken(channel: Channel, error: unknown): void {
    if (channel !== this.greeted) return;
    this.greeted = undefined;
    for (const each of this.channels) this.release(each);
    this.fail(error);
  }

  /** Drops the channel for rows if it leads to an address that the peer no longer has. */
  leaveFormerAddress(): void {
    const { greeted } = this;
    if (greeted === undefined || this.addresses.includes(greeted.address)) return;
    this.greeted = undefined;
    this.release(greeted);
  }

  close(): void {
    this.life.end();
    this.greeted = undefined;
    for (const channel of this.channels) this.release(channel);
  }

  private async greetOnce(): Promise<void> {
    const channel = this.greeted;
    try {
      if (channel === undefined) this.greeted = await this.open();
      else await this.greet(channel);
    } catch (error) {
      if (channel === undefined) this.fail(error);
      else this.broken(channel, error);
      return;
    }
    if (this.greeted === undefined || this.life.isOver) return;
    if (this.failure !== undefined)
      this.deps.server.env.log.info('a link is connected', { event: 'link', centre: this.peer?.name });
    this.failure = undefined;
  }

  private async greet(channel: Channel): Promise<void> {
    const { greetings, server } = this.deps;
    const beganMs = monotonicMs(server.env.clock);
    const { other, isDirect } = await greetings.exchange(channel, this.id);
    this.rttMs = monotonicMs(server.env.clock) - beganMs;
    // Behind a proxy, the addresses that the peer announces are not meant to be used.
    await greetings.accept(other, (record) =>
      isDirect ? withPeer(record, this.id, { learned: other.addresses }) : record,
    );
  }

  private fail(error: unknown): void {
    const failure = { reason: messageOf(error), isRefusal: error instanceof Refusal };
    if (!this.life.isOver && failure.isRefusal !== this.failure?.isRefusal) {
      this.deps.server.env.log.warn('a link is down', {
        event: 'link',
        centre: this.peer?.name,
        reason: failure.reason,
      });
    }
    this.failure = failure;
    this.turn++;
  }
}
