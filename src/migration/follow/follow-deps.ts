/** What following a source needs of the node, and the errors that decide how it continues. */

import type { Dispatcher } from '../../dispatch/dispatch.ts';
import type { Server } from '../../dispatch/server-state.ts';
import { LocalStream } from '../local-stream.ts';

export interface FollowDeps {
  readonly server: Server;
  readonly dispatcher: Pick<Dispatcher, 'execute' | 'table'>;
  /** Holds what was received and is not applied yet. */
  readonly directory: string;
  /** The monotonic clock. */
  nowMs(): number;
  /** `repl-timeout`: a source that is silent for longer counts as down. */
  timeoutSeconds(): number;
}

/** The source has a command or key that this node cannot apply. Trying again would not help, so following stops. */
export class CannotApply extends Error {}

/** The source does not speak the replication protocol: it is a managed service, or a proxy. */
export class NoReplication extends Error {}

/** Errors of this node that may pass. The command may or may not have run, so only a new copy is sure to be right. */
const PASSING = /\b(?:UNCERTAIN|NOQUORUM|CLUSTERDOWN|TRYAGAIN|MISCONF|LOADING|BUSY|OOM|ERR too many requests)\b/;

/** The error for something of the source (`what`) that this node has refused with the error reply `reply`. */
export function failureOf(what: string, reply: string): Error {
  const message = `${what}: ${reply}`;
  return PASSING.test(reply) ? new Error(message) : new CannotApply(message);
}

/** A local connection that may write, and that sees keys whose deadline has passed. */
export function sourceStream({ server, dispatcher }: FollowDeps): LocalStream {
  const stream = new LocalStream(server, dispatcher);
  stream.actForSource();
  return stream;
}

/** Lets one task sleep until there is something to do. A wake-up that comes early is not lost. */
export class Wakeup {
  private isPending = false;
  private resolve: (() => void) | undefined = undefined;

  readonly wake = (): void => {
    this.isPending = true;
    this.resolve?.();
  };

  async wait(): Promise<void> {
    if (!this.isPending) {
      await new Promise<void>((resolve) => {
        this.resolve = resolve;
      });
    }
    this.isPending = false;
    this.resolve = undefined;
  }
}

/**
 * Calls `onSilence` when the source has been silent for `repl-timeout`. It counts ticks instead of reading the clock, so
 * a pause of this process is not blamed on the source.
 */
export function watchSilence(
  deps: Pick<FollowDeps, 'server' | 'timeoutSeconds'>,
  onSilence: (seconds: number) => void,
): { heard(): void; cancel(): void } {
  let ticks = 0;
  const timer = deps.server.env.jobs.every({ name: 'source-silence', intervalMs: 1_000 }, () => {
    if (++ticks > deps.timeoutSeconds()) onSilence(deps.timeoutSeconds());
  });
  return {
    heard: () => {
      ticks = 0;
    },
    cancel: () => timer.cancel(),
  };
}
