/** Turns the events of all nodes into rows, so that an event which several nodes report is shown once. */

export interface NodeEvent {
  readonly timeMs: number;
  readonly node: string;
  readonly kind: string;
  readonly level: string;
  readonly message: string;
  readonly details: string;
}

export interface EventRow extends Omit<NodeEvent, 'node'> {
  readonly nodes: string[];
}

/** Gossip tells every node of a failure within this time. */
const SAME_EVENT_MS = 10_000;

/** Requires: the oldest event comes first. A node that repeats an event begins a new row. */
export function eventRows(events: readonly NodeEvent[]): EventRow[] {
  const rows: EventRow[] = [];
  const latest = new Map<string, EventRow>();
  for (const { node, ...event } of events) {
    const text = [event.kind, event.message, event.details].join('\n');
    let row = latest.get(text);
    if (row === undefined || row.nodes.includes(node) || event.timeMs - row.timeMs > SAME_EVENT_MS) {
      row = { ...event, nodes: [] };
      latest.set(text, row);
      rows.push(row);
    }
    row.nodes.push(node);
  }
  return rows;
}

export function withShortIds(text: string): string {
  return text.replaceAll(/\b([0-9a-f]{8})[0-9a-f]{32}\b/g, '$1');
}
