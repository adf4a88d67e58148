/**
 * The log of a node, from which the event log takes its lines (features/history/). Any part records an event by giving a
 * log line the field `event`, whose value is the kind: `log.info('a member is back', { event: 'member', node })`.
 * Warnings and errors are events even without it. `loglevel` has no effect on this.
 */

import type { Env, Log, LogFields } from '../env/env.ts';

/** The kind of the warnings and errors that name none. */
const PROBLEM = 'problem';

/** The engine logs before any module exists, so this many events wait for the listener. */
const MAX_EARLY_EVENTS = 100;

export interface LoggedEvent {
  readonly timeMs: number;
  /** In lower case, with hyphens. */
  readonly kind: string;
  readonly level: 'info' | 'warning' | 'error';
  readonly message: string;
  readonly fields: LogFields;
}

export class EventFeed implements Log {
  private readonly env: Pick<Env, 'clock' | 'log'>;
  private readonly early: LoggedEvent[] = [];
  private readonly listeners: ((event: LoggedEvent) => void)[] = [];

  constructor(env: Pick<Env, 'clock' | 'log'>) {
    this.env = env;
  }

  /** The listener first gets the events that happened while there was none. */
  listen(listener: (event: LoggedEvent) => void): void {
    this.listeners.push(listener);
    for (const event of this.early) listener(event);
  }

  debug(message: string, fields?: LogFields): void {
    this.env.log.debug(message, fields);
    this.announce('info', message, fields);
  }

  info(message: string, fields?: LogFields): void {
    this.env.log.info(message, fields);
    this.announce('info', message, fields);
  }

  warn(message: string, fields?: LogFields): void {
    this.env.log.warn(message, fields);
    this.announce('warning', message, fields);
  }

  error(message: string, fields?: LogFields): void {
    this.env.log.error(message, fields);
    this.announce('error', message, fields);
  }

  private announce(level: LoggedEvent['level'], message: string, given: LogFields | undefined): void {
    if (level === 'info' && given?.['event'] === undefined) return;
    const { event: kind = PROBLEM, ...fields } = given ?? {};
    const event = { timeMs: this.env.clock.wallMs(), kind: String(kind), level, message, fields };
    if (this.listeners.length === 0 && this.early.length < MAX_EARLY_EVENTS) this.early.push(event);
    for (const listener of this.listeners) listener(event);
  }
}
