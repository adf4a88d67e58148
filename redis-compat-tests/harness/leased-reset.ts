/** Lets each case on three nodes begin under a lease on all keys. */

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { thresholds } from '../../src/repl/lease/lease-demand.ts';
import type { Case } from './case-file.ts';
import { commandOf, type Ports, Reset } from './run-case.ts';
import { leafBytes, show } from './tree.ts';

const DATABASES = 16;
const MAX_WAIT_MS = 30_000;
const PAUSE_MS = 200;
/** A transaction that leaves nothing behind. */
const DEMAND = ['DEL', 'lease:a', 'lease:b'];

/** A flush ends the lease, and delays the next. DEBUG OBJECT shows the node's own copy, which gets a round's writes later. */
export function needsRegisters({ steps }: Case): boolean {
  return steps.some(({ words }) => /^FLUSH|^DEBUG OBJECT/.test(commandOf(words)));
}

/** Also looks into scripts and raw requests. */
function usesOtherDatabases({ steps }: Case): boolean {
  return steps.some(({ words }) => words.some((word) => /select|move|copy|swapdb/i.test(word.toString('latin1'))));
}

export class LeasedReset extends Reset {
  private readonly subjects: readonly number[];
  /** The databases from this one on are empty. Asking about all of them takes longer than most cases. */
  private used = DATABASES;

  constructor(ports: Ports) {
    super(ports);
    this.subjects = ports.subjects;
  }

  /** The first connection of a case goes to the first node, which must relay if the second has the lease. */
  override async run(next: Case): Promise<void> {
    await super.run(next);
    const holder = this.subjects[1] as number;
    for (let database = this.used - 1; database >= 0; database--) {
      await this.send(holder, ['SELECT', String(database)]);
      if (show(await this.send(holder, ['DBSIZE'])) === ':0') continue;
      const keys = await this.send(holder, ['KEYS', '*']);
      if ('items' in keys && keys.items.length > 0) await this.send(holder, ['DEL', ...keys.items.map(leafBytes)]);
    }
    this.used = usesOtherDatabases(next) ? DATABASES : 1;
    const untilMs = Date.now() + MAX_WAIT_MS;
    let sent = 0;
    do {
      assert.ok(Date.now() < untilMs, 'no lease is opened');
      // A case with many plain writes ends the lease, and the next one waits for seconds, however great the demand is.
      if (sent++ > thresholds.wide) await sleep(PAUSE_MS);
      await this.send(holder, DEMAND);
    } while (!show(await this.send(holder, ['KV.EXPLAIN', ...DEMAND])).includes('holds a lease'));
  }

  protected override async empty(port: number): Promise<void> {
    if (!this.subjects.includes(port)) await super.empty(port);
  }
}
