/** The methods that the bus sends for its own purposes. */

import { utf8, textOf } from '../util/bytes.ts';
import { busMethod } from './bus-method.ts';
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

/** The bus handles these itself, so no module serves them. */
export const BUS_METHODS: readonly AnyMethod[] = [PING, HEARTBEAT, CLUSTER, IDLE];
