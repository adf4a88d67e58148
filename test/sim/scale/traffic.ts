/** Counts the bus messages that all simulated nodes of this process write, by kind. */

import { busMethod } from '../../../src/cluster/bus-method.ts';
import { FrameWriter, messageType, type WrittenMessage } from '../../../src/cluster/frame.ts';
import { methodTable } from '../../../src/node/method-table.ts';
import { MODULES } from '../../../src/node/modules.ts';

/** The number of messages of each kind: the name of a method, `heartbeat`, `handshake` or `answer`. */
export type Traffic = ReadonlyMap<string, number>;

const NAMES = new Map<number, string>(
  methodTable(MODULES)
    .reverse()
    .map(({ number, name }) => [number, name]),
);

function kindOf({ type, method }: WrittenMessage): string {
  if (type === messageType.HELLO) return 'handshake';
  if (type === messageType.ANSWER || type === messageType.PARTS) return 'answer';
  return type === messageType.NOTICE && method === busMethod.PING ? 'heartbeat' : (NAMES.get(method) ?? `${method}`);
}

/** Returns the messages that were written while `run` ran. */
export async function trafficDuring(run: () => Promise<unknown>): Promise<Traffic> {
  const traffic = new Map<string, number>();
  const { prototype } = FrameWriter;
  const add = Reflect.get(prototype, 'add');
  prototype.add = function (this: FrameWriter, message, timeLeftMs): void {
    const kind = kindOf(message);
    traffic.set(kind, (traffic.get(kind) ?? 0) + 1);
    add.call(this, message, timeLeftMs);
  };
  try {
    await run();
  } finally {
    prototype.add = add;
  }
  return traffic;
}

/** Returns how many frames were written while `run` ran. A frame has the messages of one tick for one peer. */
export async function framesDuring(run: () => Promise<unknown>): Promise<number> {
  let frames = 0;
  const { prototype } = FrameWriter;
  const closeFrame = Reflect.get(prototype, 'closeFrame');
  prototype.closeFrame = function (this: FrameWriter, quietMs): Uint8Array {
    frames++;
    return closeFrame.call(this, quietMs);
  };
  try {
    await run();
  } finally {
    prototype.closeFrame = closeFrame;
  }
  return frames;
}

/** Throws if no message is counted under this name, since a limit on a renamed message would always hold. */
export function countOf(traffic: Traffic, kind: string): number {
  const kinds = [...NAMES.values(), 'heartbeat', 'handshake', 'answer'];
  if (!kinds.includes(kind)) throw new Error(`there is no message ${kind}`);
  return traffic.get(kind) ?? 0;
}

export function totalOf(traffic: Traffic): number {
  return [...traffic.values()].reduce((sum, count) => sum + count, 0);
}

/** Lists the kinds, the most frequent first, each with its count divided by `per`. */
export function trafficText(traffic: Traffic, per: number): string {
  const kinds = [...traffic].sort(([, a], [, b]) => b - a);
  return kinds.map(([kind, count]) => `${kind} ${(count / per).toFixed(2)}`).join(', ');
}
