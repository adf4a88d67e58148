/** The causes under which the messages of other nodes appear in long ticks (util/activity.ts). */

import { Cause } from '../util/activity.ts';
import { type Message, messageType } from './frame.ts';
import type { AnyMethod } from './rpc.ts';

const ANSWERS = new Cause('message', 'answers');
const requests = new Map<number, Cause>();
const notices = new Map<number, Cause>();

/** Methods that differ only in their tags share a cause, which has the first one's name. */
export function nameMessageCauses(methods: readonly AnyMethod[]): void {
  for (const { kind, number, name } of methods) {
    const causes = kind === 'notice' ? notices : requests;
    if (!causes.has(number)) causes.set(number, new Cause('message', name));
  }
}

export function causeOf({ type, method }: Message): Cause {
  if (type === messageType.ANSWER || type === messageType.PARTS) return ANSWERS;
  return (type === messageType.NOTICE ? notices : requests).get(method) ?? ANSWERS;
}
