/**
 * Decides when a connection takes a *detour* through a third node, and when it returns (docs/design/detours.md).
 *
 * Invariant: a connection moves to a relay only if a probe through that relay has overtaken bytes on its present carrier.
 * So a peer that is paused, overloaded or slow to everyone causes no detour.
 */

import { type Env, monotonicMs } from '../env/env.ts';
import type { CapabilitySet } from '../schema/capabilities.ts';
import type { BusMeeting } from './bus-meeting.ts';
import type { BusPeer } from './bus-peer.ts';
import { BusRelay, type RelayBus } from './bus-relay.ts';
import { DIAL_ROUND_TRIPS, PROMPT_MS } from './bus-silence.ts';
import { MIN_PATIENCE_MS } from './peer-timing.ts';
import type { NodeName } from './swim-message.ts';

/** How many relays are probed at a time. Several may lie behind the same cut, as the shards of a machine do. */
const PROBED_RELAYS = 3;

/** The pause between two probes is half the time that the search has taken, within these limits. */
const MIN_PROBE_PAUSE_MS = 20;
const MAX_PROBE_PAUSE_MS = 1_000;

/** The pause between two tries of the direct link. It doubles if the link fails again within `RELAPSE_MS`. */
const MIN_RETURN_MS = 1_000;
const MAX_RETURN_MS = 16_000;
const RELAPSE_MS = 5_000;

export interface DetoursOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random' | 'log'>;
  readonly bus: RelayBus & {
    isHealthy(name: NodeName): boolean;
    capabilitiesOf(name: NodeName): CapabilitySet | undefined;
    lastCapabilitiesOf(name: NodeName): CapabilitySet | undefined;
  };
  readonly meeting: Pick<BusMeeting, 'accept' | 'greet' | 'isGreeting' | 'dial'>;
  readonly peers: ReadonlyMap<NodeName, BusPeer>;
  isMember(name: NodeName): boolean;
}

/** The times of one peer's searches for a relay, and of its tries of the direct link. */
class Attempts {
  searchBeganMs = 0;
  soughtMs = Number.NEGATIVE_INFINITY;
  nextProbeMs = 0;
  returnPauseMs = MIN_RETURN_MS;
  returnedMs = Number.NEGATIVE_INFINITY;
  nextReturnMs = 0;
  isDialling = false;
  /** Whether the log has reported a detour, and not yet its end. */
  isReported = false;
}

export class Detours {
  private readonly options: DetoursOptions;
  readonly relay: BusRelay;
  private readonly attempts = new WeakMap<BusPeer, Attempts>();
  private rotation = 0;

  constructor(options: DetoursOptions) {
    const { env, bus, meeting, peers } = options;
    this.options = options;
    this.relay = new BusRelay({
      env,
      bus,
      isDirect: (name) => this.isDirect(name),
      accept: (tunnel) => meeting.accept(tunnel),
      probed: (from, relay, sent) => {
        const peer = peers.get(from);
        if (peer !== undefined) this.moveIfStalled(peer, relay, sent);
        return sentTo(peer);
      },
    });
  }

  /** Looks for another way to a peer. It is called again and again while the peer does not answer, or cannot be dialled. */
  seek(peer: BusPeer): void {
    const { bus, meeting, isMember } = this.options;
    const { name } = peer;
    if (!isMember(name) || bus.lastCapabilitiesOf(name)?.has('detours') === false || !this.isProbeDue(peer)) return;
    if (peer.relay !== undefined) this.tryDirect(peer);
    const { connection } = peer;
    let isGreeted = false;
    for (const relay of this.relaysFor(peer)) {
      this.relay.probe(name, relay, sentTo(peer), (sent) => {
        if (peer.connection !== connection) return;
        if (peer.isUp) this.moveIfStalled(peer, relay, sent);
        else if (!isGreeted && !meeting.isGreeting(peer)) {
          isGreeted = true;
          this.relay.open(name, relay, (tunnel) => meeting.greet(tunnel));
        }
      });
    }
  }

  /** Called periodically for each peer that is reached through a relay. */
  round(peer: BusPeer): void {
    if (this.nowMs() >= this.attemptsOf(peer).nextReturnMs) this.tryDirect(peer);
  }

  /** Called when the peer has a new connection, or its connection has a new carrier. */
  moved(peer: BusPeer): void {
    const { name: node, relay } = peer;
    const { log } = this.options.env;
    const attempts = this.attemptsOf(peer);
    const nowMs = this.nowMs();
    if (attempts.isReported === (relay !== undefined)) return;
    attempts.isReported = relay !== undefined;
    if (relay === undefined) {
      attempts.returnedMs = nowMs;
      log.info('a node is reached directly again', { node });
      return;
    }
    const isRelapse = nowMs - attempts.returnedMs < RELAPSE_MS;
    attempts.returnPauseMs = isRelapse ? Math.min(2 * attempts.returnPauseMs, MAX_RETURN_MS) : MIN_RETURN_MS;
    attempts.nextReturnMs = nowMs + attempts.returnPauseMs;
    log.warn('a node cannot be reached directly, so another node relays its traffic', { node, relay });
  }

  private isProbeDue(peer: BusPeer): boolean {
    const attempts = this.attemptsOf(peer);
    const nowMs = this.nowMs();
    if (nowMs - attempts.soughtMs > PROMPT_MS) attempts.searchBeganMs = attempts.nextProbeMs = nowMs;
    attempts.soughtMs = nowMs;
    if (nowMs < attempts.nextProbeMs) return false;
    const pauseMs = Math.max(MIN_PROBE_PAUSE_MS, (nowMs - attempts.searchBeganMs) / 2);
    attempts.nextProbeMs = nowMs + Math.min(pauseMs, MAX_PROBE_PAUSE_MS);
    return true;
  }

  private relaysFor(peer: BusPeer): NodeName[] {
    const fit = [...this.options.peers.values()].filter(
      ({ name, isUp }) => isUp && name !== peer.name && name !== peer.relay && this.mayRelay(name),
    );
    const stride = Math.ceil(fit.length / PROBED_RELAYS);
    const first = this.rotation++;
    return fit.filter((_, i) => (first + i) % stride === 0).map(({ name }) => name);
  }

  private mayRelay(name: NodeName): boolean {
    return this.options.bus.isHealthy(name) && this.isDirect(name);
  }

  /** An unhealthy node counts while it is connected, so that a tunnel outlasts a pause as a socket does. */
  private isDirect(name: NodeName): boolean {
    const { bus, peers, isMember } = this.options;
    const isAble = isMember(name) && bus.capabilitiesOf(name)?.has('detours') === true;
    return isAble && peers.get(name)?.relay === undefined;
  }

  /**
   * The peer has said through the relay how much it has sent. The check waits for the next tick's input, because this tick
   * reads only the sockets that were ready when it began, and a busy machine may have suspended the process since.
   */
  private moveIfStalled(peer: BusPeer, relay: NodeName, sent: number): void {
    const { connection } = peer;
    const { timers } = this.options.env;
    const check = (): void => {
      if (connection === undefined || connection !== peer.connection || relay === peer.relay) return;
      const { received, isPaused, offered } = connection.stream;
      if (isPaused || received >= sent || peer.silentMs < MIN_PATIENCE_MS) return;
      if (offered?.relay !== undefined && this.mayRelay(offered.relay)) return;
      this.relay.open(peer.name, relay, (tunnel) => connection.moveTo(tunnel));
    };
    timers.atTickEnd(() => timers.atTickEnd(check));
  }

  private tryDirect(peer: BusPeer): void {
    const attempts = this.attemptsOf(peer);
    if (attempts.isDialling) return;
    attempts.isDialling = true;
    const startMs = this.nowMs();
    const end = (): void => {
      attempts.isDialling = false;
      attempts.nextReturnMs = this.nowMs() + attempts.returnPauseMs;
    };
    this.options.meeting.dial(peer.address, {
      onFail: end,
      onOpen: (socket) => {
        end();
        // A link that is far slower than the detour would be given up again at once.
        const isPrompt = this.nowMs() - startMs <= DIAL_ROUND_TRIPS * peer.timing.patienceMs;
        return isPrompt && peer.relay !== undefined ? peer.connection?.moveTo(socket) : undefined;
      },
    });
  }

  private attemptsOf(peer: BusPeer): Attempts {
    let attempts = this.attempts.get(peer);
    if (attempts === undefined) this.attempts.set(peer, (attempts = new Attempts()));
    return attempts;
  }

  private nowMs(): number {
    return monotonicMs(this.options.env.clock);
  }
}

function sentTo(peer: BusPeer | undefined): number {
  return peer?.connection?.stream.sent.end ?? 0;
}
