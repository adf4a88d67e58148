/** The events of this node. Each kind has a ring of its own, so that a flood of one kind displaces no other. */

import type { Env, LogFields } from '../../env/env.ts';
import type { LoggedEvent } from '../../kernel/event-feed.ts';
import { RecordRing } from './record-ring.ts';

export const EVENT_FILE_BYTES = 128 * 1024;

/** Between two calls of `endPeriod`, further events of a kind are only counted. */
export const MAX_EVENTS_PER_PERIOD = 100;

const MAX_TEXT_LENGTH = 400;

/** These fields stay in the node's log, because they are long or are the data of applications. */
const OMITTED_FIELDS: ReadonlySet<string> = new Set(['stack', 'key']);

export interface NodeEvent extends Omit<LoggedEvent, 'fields'> {
  /** The fields of the log line, as `name=value` with spaces between them. */
  readonly details: string;
}

export interface EventQuery {
  /** Both ends are included. */
  readonly sinceMs: number;
  readonly untilMs: number;
  /** Empty for all kinds. */
  readonly kinds: readonly string[];
  readonly count: number;
}

export class EventLog {
  private readonly env: Pick<Env, 'disk' | 'timers' | 'clock'>;
  private readonly directory: string;
  private readonly rings = new Map<string, RecordRing<NodeEvent>>();
  /** The number of events in this period, by kind. */
  private readonly counts = new Map<string, number>();

  constructor(env: EventLog['env'], directory: string) {
    this.env = env;
    this.directory = directory;
  }

  get unwrittenBytes(): number {
    return [...this.rings.values()].reduce((sum, ring) => sum + ring.unwrittenBytes, 0);
  }

  record({ fields, message, ...event }: LoggedEvent): void {
    const count = (this.counts.get(event.kind) ?? 0) + 1;
    this.counts.set(event.kind, count);
    if (count > MAX_EVENTS_PER_PERIOD) return;
    this.ringOf(event.kind).append({ ...event, message: shortened(message), details: shortened(detailsOf(fields)) });
  }

  /** Records how many events were left out, and writes what the disk has refused before. */
  endPeriod(): void {
    const floods = [...this.counts].filter(([, count]) => count > MAX_EVENTS_PER_PERIOD);
    this.counts.clear();
    for (const [kind, count] of floods) {
      const message = 'events of this kind were too frequent, and some were not recorded';
      const fields = { omitted: count - MAX_EVENTS_PER_PERIOD };
      this.record({ timeMs: this.env.clock.wallMs(), kind, level: 'warning', message, fields });
    }
    for (const ring of this.rings.values()) ring.flush();
  }

  /** Returns the latest `count` events that match, oldest first. Rejects with a `DiskError`. */
  async find({ sinceMs, untilMs, kinds, count }: EventQuery): Promise<NodeEvent[]> {
    const found: NodeEvent[] = [];
    for (const kind of this.kinds()) {
      if (kinds.length > 0 && !kinds.includes(kind)) continue;
      const events = await this.ringOf(kind).read();
      for (const event of events) if (event.timeMs >= sinceMs && event.timeMs <= untilMs) found.push(event);
    }
    return found.sort((a, b) => a.timeMs - b.timeMs).slice(-count);
  }

  /** The kinds of which this node has events. Throws a `DiskError`. */
  kinds(): string[] {
    const { disk } = this.env;
    const names = disk.exists(this.directory) ? disk.list(this.directory) : [];
    const stored = names.flatMap((name) => /^events-([a-z-]+)\./.exec(name)?.[1] ?? []);
    return [...new Set([...stored, ...this.rings.keys()])];
  }

  private ringOf(kind: string): RecordRing<NodeEvent> {
    const { env, directory, rings } = this;
    const ring =
      rings.get(kind) ??
      new RecordRing({ env, directory, name: `events-${kind}`, fileBytes: EVENT_FILE_BYTES, isRecord: isEvent });
    rings.set(kind, ring);
    return ring;
  }
}

function detailsOf(fields: LogFields): string {
  return Object.entries(fields)
    .filter(([name, value]) => value !== undefined && !OMITTED_FIELDS.has(name))
    .map(
      ([name, value]) => `${name}=${/^[^\s"]+$/.test(String(value)) ? String(value) : JSON.stringify(String(value))}`,
    )
    .join(' ');
}

function shortened(text: string): string {
  return text.length > MAX_TEXT_LENGTH ? `${text.slice(0, MAX_TEXT_LENGTH)}…` : text;
}

function isEvent(value: unknown): value is NodeEvent {
  const { timeMs, kind, level, message, details } = (value ?? {}) as Partial<NodeEvent>;
  return Number.isSafeInteger(timeMs) && [kind, level, message, details].every((text) => typeof text === 'string');
}
