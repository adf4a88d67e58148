/** Reads the replies of KV.REBALANCE PLAN and STATUS, and shows them to the operator. */

import { Presets, SingleBar } from 'cli-progress';
import { monotonicMs } from '../../env/env.ts';
import { bytesText } from '../../util/bytes.ts';
import { oneLine } from '../../util/one-line.ts';
import type { Answer } from '../ask-server.ts';
import { mapsIn } from '../status/node-facts.ts';
import type { StatusParts } from '../status/run-status.ts';
import { table } from '../status/status-text.ts';
import { counted } from '../tool.ts';

/** Without a terminal, the progress is printed as a line this often, and whenever the state changes. */
const LINE_INTERVAL_MS = 5_000;

export interface RebalancePlan {
  readonly replicas: number;
  readonly scatterWidth: number;
  readonly slots: number;
  readonly bytes: number;
  readonly nodes: readonly ReadonlyMap<string, string>[];
}

export interface RebalanceStatus {
  readonly state: string;
  readonly slotsTotal: number;
  readonly slotsLeft: number;
  readonly bytesTotal: number;
  readonly bytesMoved: number;
  readonly bytesPerSecond: number;
  readonly secondsLeft: number | undefined;
  readonly limit: number;
  readonly waitsFor: string;
}

/** Returns a field of a map in RESP2, or null if it has none. */
export function fieldIn(map: Answer, name: string): Answer {
  const items: readonly Answer[] = Array.isArray(map) ? map : [];
  return items.find((_, i) => i % 2 === 1 && items[i - 1] === name) ?? null;
}

export function planIn(reply: Answer): RebalancePlan {
  const number = (name: string): number => Number(fieldIn(reply, name));
  const nodes = mapsIn(fieldIn(reply, 'nodes'));
  const [replicas, scatterWidth] = [number('replicas'), number('scatter-width')];
  return { replicas, scatterWidth, slots: number('slots'), bytes: number('bytes'), nodes };
}

/** Returns what an operator can set of a plan, as text to compare. */
export function layoutOf({ replicas, scatterWidth, nodes }: RebalancePlan): string {
  const settings = nodes.map((node) => ['address', 'weight', 'rack'].map((name) => node.get(name)));
  return JSON.stringify([replicas, scatterWidth, settings]);
}

export function statusIn(reply: Answer): RebalanceStatus {
  const number = (name: string): number => Number(fieldIn(reply, name));
  return {
    state: String(fieldIn(reply, 'state')),
    slotsTotal: number('slots-total'),
    slotsLeft: number('slots-left'),
    bytesTotal: number('bytes-total'),
    bytesMoved: number('bytes-moved'),
    bytesPerSecond: number('bytes-per-second'),
    secondsLeft: fieldIn(reply, 'seconds-left') === null ? undefined : number('seconds-left'),
    limit: number('limit'),
    waitsFor: String(fieldIn(reply, 'waits-for')),
  };
}

export function planText({ replicas, slots, bytes, nodes }: RebalancePlan, limit: number): string {
  const rows = nodes.map((node) => [
    ...['address', 'rack', 'weight', 'slots-now', 'slots-after'].map((name) => node.get(name) || '-'),
    bytesText(Number(node.get('bytes-in'))),
  ]);
  const time = limit === 0 ? '' : `, which takes ${durationText(bytes / limit)} at ${bytesText(limit)}/s`;
  const work =
    slots === 0 ? 'no slot moves' : `${counted(slots, 'slot')} move, and about ${bytesText(bytes)} is copied${time}`;
  const lines = table([['node', 'rack', 'weight', 'slots now', 'slots after', 'receives'], ...rows]);
  return [...lines, '', `replication factor ${replicas}: ${work}`].map(oneLine).join('\n');
}

export function progressText(status: RebalanceStatus): string {
  const { state, slotsTotal, slotsLeft, bytesTotal, bytesMoved, bytesPerSecond, secondsLeft } = status;
  if (state === 'planning') return 'planning';
  const bytes = bytesTotal === 0 ? '' : `${bytesText(bytesMoved)} of ${bytesText(bytesTotal)}, `;
  const done = `${bytes}${slotsTotal - slotsLeft} of ${slotsTotal} slots`;
  if (state === 'paused') return `${done}, paused until KV.REBALANCE RESUME`;
  if (state === 'waiting') return `${done}, waiting for ${oneLine(status.waitsFor)} to come back`;
  const rate = bytesPerSecond === 0 ? '' : `, ${bytesText(bytesPerSecond)}/s`;
  return `${done}${rate}${secondsLeft === undefined ? '' : `, ${durationText(secondsLeft)} left`}`;
}

function durationText(seconds: number): string {
  if (seconds < 100) return `${Math.ceil(seconds)} s`;
  const minutes = Math.round(seconds / 60);
  return minutes < 100 ? `${minutes} min` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}

/** A bar on a terminal, and occasional lines elsewhere. */
export class ProgressDisplay {
  private readonly parts: StatusParts;
  private readonly bar: SingleBar | undefined;
  private printed = { state: '', atMs: 0 };

  constructor(parts: StatusParts) {
    this.parts = parts;
    if (!parts.isTerminal) return;
    const options = { format: '{bar} {percentage}% {text}', barsize: 15, clearOnComplete: true };
    this.bar = new SingleBar(options, Presets.shades_classic);
    this.bar.start(1, 0, { text: '' });
  }

  show(status: RebalanceStatus): void {
    const { state, bytesTotal, bytesMoved, slotsTotal, slotsLeft } = status;
    const text = progressText(status);
    if (this.bar !== undefined) {
      // If the sample has missed large keys, the bytes reach their estimate while slots are still left.
      const ofSlots = (slotsTotal - slotsLeft) / Math.max(1, slotsTotal);
      this.bar.update(bytesMoved < bytesTotal ? bytesMoved / bytesTotal : ofSlots, { text });
      return;
    }
    const nowMs = monotonicMs(this.parts.clock);
    if (state === 'planning' || (state === this.printed.state && nowMs - this.printed.atMs < LINE_INTERVAL_MS)) return;
    this.printed = { state, atMs: nowMs };
    this.parts.print(text);
  }

  end(): void {
    this.bar?.stop();
  }
}
