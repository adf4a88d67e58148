/** Real `Peers` over a bus that a test scripts. The test sees the bytes, and decides on each answer. */

import { METHOD_ANSWERED } from '../../src/cluster/bus-method.ts';
import type { Bus } from '../../src/cluster/bus.ts';
import { messageType } from '../../src/cluster/frame.ts';
import type { MemberId } from '../../src/cluster/member.ts';
import { Peers } from '../../src/cluster/peers.ts';
import type { NodeName } from '../../src/cluster/swim-message.ts';

export interface SentRequest {
  readonly method: number;
  readonly payload: Uint8Array;
  readonly epoch: number;
  readonly timeoutMs: number;
}

/** Also gets the requests of a node to itself. An answer of undefined stands for a timeout. */
export type AskScript = (
  to: MemberId,
  request: SentRequest,
  answered: (payload: Uint8Array | undefined) => void,
) => void;

const ignore = (): void => undefined;

/** The identity of a member is its number, as text. */
export function scriptedPeers(
  ask: AskScript,
  tell: (to: NodeName, method: number, payload: Uint8Array) => void = ignore,
): Peers {
  const request: Bus['request'] = (to, outgoing, ended) =>
    ask(Number(to), { ...outgoing, timeoutMs: outgoing.deadlineMs }, (payload) => {
      const header = { ...outgoing, type: messageType.REQUEST, method: METHOD_ANSWERED, requestId: 1, timeLeftMs: 0 };
      ended(payload === undefined ? { kind: 'unknown' } : { kind: 'answered', message: { ...header, payload } });
    });
  return new Peers({
    env: {
      clock: { wallMs: () => 0, monotonicUs: () => 0 },
      log: { debug: ignore, info: ignore, warn: ignore, error: ignore },
    },
    identity: 'the scripted node',
    cluster: {
      bus: {
        request,
        notice: (to, sent) => tell(to, sent.method, sent.payload),
        onRequest: ignore,
        onNotice: ignore,
        capabilitiesOf: () => undefined,
      },
      view: {
        topology: undefined,
        self: 0,
        nameOf: String,
        isHealthy: () => true,
        remoteRttMs: () => 0,
        isLate: () => false,
        onLateness: ignore,
      },
      heard: ignore,
    },
  });
}
