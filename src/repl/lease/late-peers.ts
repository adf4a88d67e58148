/** Ends a wait for another replica as soon as that replica is late or down (cluster/peer-delays.ts). */

import { Lifetime } from '../../background/lifetime.ts';
import { type ClusterView, type DelayView, isPrompt } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Timer, Timers } from '../../env/env.ts';

type View = DelayView & Pick<ClusterView, 'isHealthy'>;

export class LatePeers {
  private readonly view: View;
  private readonly timers: Pick<Timers, 'after' | 'atTickEnd'>;
  private readonly checks = new Set<() => void>();
  private readonly life = new Lifetime();

  constructor(view: View, timers: LatePeers['timers']) {
    this.view = view;
    this.timers = timers;
    view.onLateness(() => this.check());
  }

  /**
   * Calls `late` once, and never at once, when the member is not prompt. The member may owe this node no answer, so it
   * is probed once in each patience.
   */
  watch(member: MemberId, late: () => void): Timer {
    const { view, timers, checks } = this;
    const cancel = (): void => {
      checks.delete(check);
      timer.cancel();
    };
    const check = (): void => {
      if (isPrompt(view, member)) return;
      cancel();
      late();
    };
    const probeLater = (): Timer =>
      this.life.after(timers, Math.ceil(view.patienceMs(member)), () => {
        view.probe(member);
        timer = probeLater();
        check();
      });
    let timer = probeLater();
    checks.add(check);
    if (!isPrompt(view, member)) this.check();
    return { cancel };
  }

  /** Resolves to the member's answer, or to `late` if the member ceases to be prompt first. */
  unlessLate<T>(member: MemberId, answer: Promise<T>): Promise<T | 'late'> {
    return new Promise((resolve, reject) => {
      const watch = this.watch(member, () => resolve('late'));
      answer.finally(() => watch.cancel()).then(resolve, reject);
    });
  }

  /** Called when a member may have ceased to be prompt. */
  check(): void {
    if (this.checks.size === 0) return;
    this.timers.atTickEnd(() => {
      if (!this.life.isOver) for (const check of this.checks) check();
    });
  }

  close(): void {
    this.life.end();
  }
}
