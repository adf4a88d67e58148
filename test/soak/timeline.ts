/** What has happened in a soak, and what was wrong. It is written as it happens, so a run that is killed leaves it too. */

import { appendFileSync } from 'node:fs';
import { join } from 'node:path';

export interface Period {
  readonly kind: 'fault' | 'step';
  readonly name: string;
  readonly fromMs: number;
  untilMs: number;
}

export class Timeline {
  readonly directory: string;
  readonly periods: Period[] = [];
  readonly counts = new Map<string, number>();
  /** Rejects with the first violation. */
  readonly violated: Promise<never>;
  private reject: (error: unknown) => void = () => undefined;

  constructor(directory: string) {
    this.directory = directory;
    this.violated = new Promise((_, reject) => (this.reject = reject));
  }

  note(text: string): void {
    const line = `${new Date().toISOString().slice(11, 23)} ${(performance.now() / 1000).toFixed(0).padStart(5)} s  ${text}`;
    console.log(line);
    this.append('steps', line);
  }

  append(log: string, text: string): void {
    appendFileSync(join(this.directory, `${log}.log`), `${text}\n`);
  }

  count(name: string, amount = 1): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + amount);
  }

  violate(error: unknown): void {
    this.reject(error);
  }

  async during(kind: Period['kind'], name: string, details: string, work: () => Promise<unknown>): Promise<void> {
    const period = { kind, name, fromMs: performance.now(), untilMs: Infinity };
    this.periods.push(period);
    this.note(`${kind}: ${name} ${details}`);
    await work();
    period.untilMs = performance.now();
    this.count(`${kind}: ${name}`);
    this.note(`  end of ${name}`);
  }

  /** The faults and steps that were in progress at some moment between these times. */
  between(fromMs: number, untilMs: number): Period[] {
    return this.periods.filter((period) => period.fromMs <= untilMs && period.untilMs >= fromMs);
  }

  /** Whether a fault, or a step with one of these names, has been in progress at some moment between these times. */
  wasDisturbed(sinceMs: number, steps: readonly string[] = [], untilMs = Infinity): boolean {
    return this.between(sinceMs, untilMs).some(({ kind, name }) => kind === 'fault' || steps.includes(name));
  }
}
