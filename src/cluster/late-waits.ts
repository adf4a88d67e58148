/** Ends the waits for a member's answers when that member becomes late (peer-delays.ts). */

import type { DelayView } from './cluster-view.ts';
import type { MemberId } from './member.ts';

interface Wait {
  readonly member: MemberId;
  giveUp: (() => void) | undefined;
}

export class LateWaits {
  private readonly waits = new Set<Wait>();

  constructor(view: Pick<DelayView, 'isLate' | 'onLateness'>) {
    view.onLateness(() => {
      for (const wait of this.waits) if (view.isLate(wait.member)) wait.giveUp?.();
    });
  }

  /** Calls `answered` once: through the returned function, or with `instead` if the member becomes late first. */
  until<A>(member: MemberId, instead: A, answered: (answer: A) => void): (answer: A) => void {
    const end = (answer: A): void => {
      // The discarded tables of the set are in V8's old generation, and would keep the answer alive through the wait.
      wait.giveUp = undefined;
      if (this.waits.delete(wait)) answered(answer);
    };
    const wait: Wait = { member, giveUp: () => end(instead) };
    this.waits.add(wait);
    return end;
  }

  /** Forgets all waits. Their callbacks are never called. */
  clear(): void {
    this.waits.clear();
  }
}
