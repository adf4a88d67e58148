/** What the process that an operator has started runs: a node (node-process.ts), or a supervisor of shards. */

import type { Metric } from '../admin/metrics/exposition.ts';

export interface Served {
  metrics(): Promise<Metric[]>;
  /** Resolves to the reason why the process should be restarted, if there is one. */
  whyNotLive(): Promise<string | undefined>;
  /** Resolves to the reason why clients should use another server for now, if there is one. */
  whyNotReady(): Promise<string | undefined>;
  /** Whether even the clients that are connected should leave, since their commands fail or hang, or their messages do not come. */
  isFailing(): Promise<boolean>;
  /** Announces that the server is going to stop. */
  retire(): void;
  /** Rejects if some part has failed to stop cleanly. With `now`, it does not wait for clients. */
  close(now: boolean): Promise<void>;
}
