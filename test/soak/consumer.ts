/** Keeps a copy of the hashes under a prefix, from the output of `kvorum changes`, as docs/changes.md describes. */

import { createInterface } from 'node:readline';
import type { Site } from './site.ts';

const CURSOR_ENDED = 3;

interface Change {
  readonly kind: string;
  readonly slot: number | null;
  readonly key: string;
  readonly version: string;
  readonly elements?: readonly (readonly [string, string])[];
}

export class Consumer {
  private readonly site: Site;
  private readonly prefix: string;
  private readonly copy = new Map<string, Change>();
  private caughtUpMs = 0;

  constructor(site: Site, prefix: string) {
    this.site = site;
    this.prefix = prefix;
    this.start();
  }

  field(key: string, name: string): string | null {
    return this.copy.get(key)?.elements?.find(([each]) => each === name)?.[1] ?? null;
  }

  /** Notes that the copy has everything that was written before this time. */
  caughtUp(atMs: number): void {
    this.caughtUpMs = atMs;
  }

  private start(): void {
    const { site } = this;
    const { timeline } = site;
    this.copy.clear();
    const servers = site.hosts.map(({ address }) => address).toReversed();
    const words = ['changes', '--server', servers.join(), ...site.login, '--prefix', this.prefix, '--copy', '--values'];
    const child = site.service('consumer', words);
    createInterface({ input: child.stdout }).on('line', (line) => this.apply(JSON.parse(line) as Change));
    child.once('close', (code) => {
      if (code !== CURSOR_ENDED || !this.mayHaveLostCursor()) {
        timeline.violate(new Error(`kvorum changes has ended with ${code}`));
        return;
      }
      timeline.count('cursors that have ended');
      this.start();
    });
  }

  private mayHaveLostCursor(): boolean {
    const recent = this.site.timeline.periods.filter(({ untilMs }) => untilMs >= this.caughtUpMs);
    const losses = recent.filter(({ name }) => ['remove', 'replace', 'shards'].includes(name));
    return losses.length > 1 || recent.some(({ name }) => name === 'restore');
  }

  private apply(change: Change): void {
    const { copy } = this;
    if (change.kind === 'set' || change.kind === 'copy') copy.set(change.key, change);
    else if (change.kind !== 'flush') copy.delete(change.key);
    else {
      for (const { key, slot, version } of copy.values())
        if (slot === (change.slot ?? slot) && version < change.version) copy.delete(key);
    }
  }
}
