/**
 * Reaches a member through a third one (docs/design/detours.md). The sender asks the relay with RELAY, the relay asks
 * the member with RELAYED, and the answer returns the same way. Such a request is a probe, or a part of a tunnel.
 *
 * Invariants: a relay keeps no state. Both hops are direct connections between members, so tunnels never nest.
 */

import type { ConnectionEvents, Env } from '../env/env.ts';
import { copyOf, EMPTY } from '../util/bytes.ts';
import { wire } from '../util/wire.ts';
import type { Ended } from './bus-batch.ts';
import type { Outgoing } from './bus-core.ts';
import { RELAY, RELAYED, type Relayed, relayedStep } from './bus-messages.ts';
import { METHOD_ANSWERED, METHOD_FAILED } from './bus-method.ts';
import { Tunnel, type TunnelPort } from './bus-tunnel.ts';
import { type Message, priority } from './frame.ts';
import type { NodeName } from './swim-message.ts';

interface Arrival {
  readonly from: NodeName;
  readonly message: Message;
}

type Answer = (payload: Uint8Array, method?: number) => void;

/** The part of the bus that carries relayed requests. */
export interface RelayBus {
  request(to: NodeName, outgoing: Outgoing, ended: Ended): void;
}

export interface RelayOptions {
  readonly env: Pick<Env, 'timers' | 'random'>;
  readonly bus: RelayBus;
  /** Whether the node is a member that knows these methods, and is reached without a relay. */
  isDirect(name: NodeName): boolean;
  accept(tunnel: Tunnel): ConnectionEvents;
  /** Takes how many bytes the member has sent on its connection to this node, and returns the same of this node. */
  probed(from: NodeName, relay: NodeName, sent: number): number;
}

export class BusRelay {
  private readonly options: RelayOptions;
  /** By the node at the far end and the tunnel's number. The limit on handshakes bounds them. */
  private readonly tunnels = new Map<string, Tunnel>();

  constructor(options: RelayOptions) {
    this.options = options;
  }

  /** Calls `answered` only if the member can be reached through the relay. See `RelayOptions.probed` for `sent`. */
  probe(node: NodeName, relay: NodeName, sent: number, answered: (sent: number) => void): void {
    this.ask(relay, RELAY, { node, step: relayedStep.PROBE, tunnel: 0, position: sent, bytes: EMPTY }, (answer) => {
      if (answer !== undefined) answered(wire.u64.decode(answer));
    });
  }

  /** Opens a tunnel. The far end learns of it with the first bytes. */
  open(node: NodeName, relay: NodeName, onOpen: (tunnel: Tunnel) => ConnectionEvents): void {
    const number = Math.floor(this.options.env.random.next() * Number.MAX_SAFE_INTEGER);
    const port = this.portOf(node, relay, number, relayedStep.OPEN);
    this.tunnels.set(`${node} ${number}`, new Tunnel(node, relay, port, onOpen));
  }

  private portOf(node: NodeName, relay: NodeName, number: number, firstStep: number): TunnelPort {
    const { timers } = this.options.env;
    const name = `${node} ${number}`;
    return {
      atTickEnd: (run) => timers.atTickEnd(run),
      send: (position, bytes, ended) => {
        const step = position === 0 ? firstStep : relayedStep.DATA;
        this.ask(relay, RELAY, { node, step, tunnel: number, position, bytes }, (answer) => {
          if (answer === undefined) timers.atTickEnd(() => ended(false));
          else ended(true);
        });
      },
      close: () => {
        if (!this.tunnels.delete(name)) return;
        this.ask(relay, RELAY, { node, step: relayedStep.CLOSE, tunnel: number, position: 0, bytes: EMPTY }, () => {});
      },
    };
  }

  /** Serves RELAY. */
  passOn({ from, message }: Arrival, answer: Answer): void {
    const request = RELAY.request.decode(message.payload);
    const ended = (bytes?: Uint8Array): void => (bytes ? answer(copyOf(bytes)) : answer(EMPTY, METHOD_FAILED));
    if (this.options.isDirect(from)) this.ask(request.node, RELAYED, { ...request, node: from }, ended);
    else ended();
  }

  /** Serves RELAYED. */
  receive({ from: relay, message }: Arrival, answer: Answer): void {
    const { node, step, tunnel: number, position, bytes } = RELAYED.request.decode(message.payload);
    if (step === relayedStep.PROBE) {
      answer(wire.u64.encode(this.options.probed(node, relay, position)));
      return;
    }
    const name = `${node} ${number}`;
    let tunnel = this.tunnels.get(name);
    if (step === relayedStep.OPEN && tunnel === undefined) {
      const port = this.portOf(node, relay, number, relayedStep.DATA);
      tunnel = new Tunnel(node, relay, port, (opened) => this.options.accept(opened));
      this.tunnels.set(name, tunnel);
    }
    if (step !== relayedStep.CLOSE && tunnel?.take(position, bytes, () => answer(EMPTY)) === true) return;
    this.tunnels.delete(name);
    tunnel?.destroy();
    answer(EMPTY, METHOD_FAILED);
  }

  /** The request has no deadline, since it ends with its connection if a node is silent. */
  private ask(to: NodeName, method: typeof RELAY, request: Relayed, ended: (answer?: Uint8Array) => void): void {
    if (!this.options.isDirect(to)) {
      ended();
      return;
    }
    const payload = method.request.encode(request);
    const outgoing = { method: method.number, priority: priority.CONTROL, deadlineMs: Infinity, epoch: 0, payload };
    this.options.bus.request(to, outgoing, (outcome) => {
      ended(
        outcome.kind === 'answered' && outcome.message.method === METHOD_ANSWERED ? outcome.message.payload : undefined,
      );
    });
  }
}
