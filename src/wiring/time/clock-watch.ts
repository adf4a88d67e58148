/** Tells the operator when this node's clock goes wrong or right, and when the cluster's time steps. */

import { AGREEMENT_MS, FAR_AHEAD_MS } from '../../cluster/time-core.ts';
import type { Kernel } from '../../kernel/kernel.ts';

type Condition = 'right' | 'wrong' | 'disputed' | 'ahead';

const MESSAGES: Readonly<Record<Condition, string>> = {
  right: "this node's clock agrees with the cluster's time again",
  wrong: "this node's clock is wrong; it serves by the time of the other nodes",
  disputed: 'the clocks of the reachable nodes disagree; clients are refused until a majority agrees',
  ahead: 'this node cannot store writes, because a wrong clock has put its timestamps into the future',
};

export class ClockWatch {
  private readonly kernel: Pick<Kernel, 'env' | 'clock' | 'identity'>;
  private condition: Condition = 'right';

  constructor(kernel: ClockWatch['kernel']) {
    const { env, clock } = kernel;
    this.kernel = kernel;
    // A step is noticed by whoever reads the clock, which may be the log itself.
    clock.onStep.listen((ms) => {
      const fields = { event: 'node', stepMs: Math.round(ms) };
      env.timers.atTickEnd(() => env.log.warn('the time has stepped, and keys expire by the new one', fields));
    });
  }

  /** How far the machine's clock is ahead of the cluster's time. */
  get offsetMs(): number {
    const { clock } = this.kernel;
    const timeMs = clock.wallMs();
    const offsetMs = clock.ownMs() - timeMs;
    // The two readings may fall into different milliseconds.
    return offsetMs === 1 ? 0 : offsetMs;
  }

  /** How far this node's stamps are ahead of those that the others accept. */
  get aheadMs(): number {
    const { clock, identity } = this.kernel;
    return clock.isCurrent ? Math.floor(identity.hlc.aheadMs) : 0;
  }

  review(): void {
    const condition = this.conditionNow();
    if (condition === this.condition) return;
    this.condition = condition;
    const fields = { event: 'node', offsetMs: this.offsetMs, aheadMs: this.aheadMs };
    this.kernel.env.log[condition === 'right' ? 'info' : 'warn'](MESSAGES[condition], fields);
  }

  private conditionNow(): Condition {
    if (this.kernel.clock.standing === 'disputed') return 'disputed';
    if (this.aheadMs > FAR_AHEAD_MS) return 'ahead';
    const limitMs = this.condition === 'wrong' ? AGREEMENT_MS / 2 : AGREEMENT_MS;
    return Math.abs(this.offsetMs) > limitMs ? 'wrong' : 'right';
  }
}
