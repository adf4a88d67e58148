/** The delays of a hand-made cluster, in which no node is ever late. */

import type { DelayView } from '../../src/cluster/cluster-view.ts';

export class SteadyDelays implements DelayView {
  isLate(): boolean {
    return false;
  }

  silentMs(): number {
    return 0;
  }

  standsBack(): boolean {
    return false;
  }

  hasLaggingDisk(): boolean {
    return false;
  }

  isOnlyBehind(): boolean {
    return false;
  }

  patienceMs(): number {
    return 100;
  }

  probe(): void {}

  onLateness(): void {}
}
