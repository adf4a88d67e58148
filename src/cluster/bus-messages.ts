/** The methods that the bus sends for its own purposes. */

import { utf8, textOf } from '../util/bytes.ts';
import { busMethod } from './bus-method.ts';
import { priority } from './frame.ts';
import { method, notice, type AnyMethod } from './rpc.ts';
import { wire } from '../util/wire.ts';

export const PING = method({
  name: 'PING',
  number: busMethod.PING,
  since: '967697f',
  route: 'any → any',
  purpose: 'measure the round trip',
  request: wire.nothing,
  answer: wire.nothing,
});

export const HEARTBEAT = notice({
  name: 'HEARTBEAT',
  number: busMethod.PING,
  since: '967697f',
  route: 'member → neighbours',
  purpose: 'show that the sender is alive',
  request: wire.nothing,
});

export const CLUSTER = notice<string>({
  name: 'CLUSTER',
  number: busMethod.CLUSTER,
  since: '967697f',
  route: 'any → its peers',
  purpose: "the sender's cluster id has changed",
  request: { encode: utf8, decode: textOf },
});

export const IDLE = notice({
  name: 'IDLE',
  number: busMethod.IDLE,
  since: '9acbb08',
  needs: 'on-demand',
  route: 'member ↔ member',
  purpose: 'agree to close an unused connection',
  request: wire.u8,
});

export const TAKES_DIRECT = method({
  name: 'TAKES_DIRECT',
  number: busMethod.TAKES_DIRECT,
  since: 'f7e18b6',
  route: 'any → any',
  purpose: 'identify a release that announces no capabilities',
  request: wire.nothing,
  answer: wire.nothing,
});

/** OPEN is the first DATA of a tunnel. A PROBE belongs to no tunnel, and its answer is a u64 (bus-relay.ts). */
export const relayedStep = { PROBE: 1, OPEN: 2, DATA: 3, CLOSE: 4 } as const;

export interface Relayed {
  /** In RELAY the node that the request is for, and in RELAYED the node that it is from. */
  readonly node: string;
  readonly step: number;
  readonly tunnel: number;
  /** The number of bytes that were sent before. */
  readonly position: number;
  readonly bytes: Uint8Array;
}

export const RELAY = method({
  name: 'RELAY',
  number: busMethod.RELAY,
  since: 'faebcdce',
  needs: 'detours',
  route: 'member → a third member',
  purpose: 'pass bytes on to a member that cannot be reached directly',
  priority: priority.CONTROL,
  request: wire.struct<Relayed>({
    node: wire.text,
    step: wire.u8,
    tunnel: wire.u64,
    position: wire.u64,
    bytes: wire.rest,
  }),
  answer: wire.rest,
});

export const RELAYED = method({
  name: 'RELAYED',
  number: busMethod.RELAYED,
  since: 'faebcdce',
  needs: 'detours',
  route: 'relay → member',
  purpose: 'deliver the bytes of a RELAY',
  priority: priority.CONTROL,
  request: RELAY.request,
  answer: wire.rest,
});

/** The bus handles these itself, so no module serves them. */
export const BUS_METHODS: readonly AnyMethod[] = [PING, HEARTBEAT, CLUSTER, IDLE, RELAY, RELAYED];
