/** Walks over the keys with SCAN, in short steps that the user can stop. */

import type { VNode } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { MAX_COMMANDS, type Words } from '../../src/console/api.ts';
import { countText, messageOf } from '../lib/format.ts';
import { sleep } from '../lib/hooks.ts';
import { bytesIn, listIn } from '../lib/replies.ts';
import { call } from '../lib/server.ts';
import { Problem } from '../parts/layout.tsx';

/** The first step is short, so that the first keys appear at once. */
const FIRST_COUNT = 100;

/** The state of a walk after a step. */
export interface Step<T> {
  readonly found: readonly T[];
  /** An estimate, since SCAN does not report the keys that it has skipped. */
  readonly examined: number;
  readonly isLast: boolean;
}

export type Walk<T> = AsyncGenerator<Step<T>, void>;

/**
 * Yields the keys of each SCAN. A step has at most `MAX_COMMANDS` keys, so that one request can ask about all of them.
 * Names that are too long for a reply are left out.
 */
export async function* scanKeys(database: number, filter: Words = []): Walk<string> {
  let cursor = '0';
  let examined = 0;
  for (let count = FIRST_COUNT; ; count = MAX_COMMANDS) {
    const [next, keys] = listIn(await call(['SCAN', cursor, 'COUNT', String(count), ...filter], { database }));
    cursor = bytesIn(next);
    examined += count;
    yield { found: listIn(keys).filter((key) => typeof key === 'string'), examined, isLast: cursor === '0' };
    if (cursor === '0') return;
  }
}

export interface Scan<T> extends Step<T> {
  readonly isRunning: boolean;
  readonly error: string | undefined;
  resume(): void;
  stop(): void;
}

class Walker<T> implements Scan<T> {
  found: readonly T[] = [];
  examined = 0;
  isLast = false;
  isRunning = false;
  error: string | undefined = undefined;
  private wanted = 0;
  private readonly walk: Walk<T>;
  private readonly pageSize: number;
  private readonly changed: () => void;

  constructor(walk: Walk<T>, pageSize: number, changed: () => void) {
    this.walk = walk;
    this.pageSize = pageSize;
    this.changed = changed;
  }

  resume(): void {
    this.wanted = this.found.length + this.pageSize;
    if (!this.isRunning) void this.advance();
  }

  stop(): void {
    this.wanted = 0;
  }

  private async advance(): Promise<void> {
    this.isRunning = true;
    try {
      for (let restMs = 0; this.found.length < this.wanted && !this.isLast;) {
        this.changed();
        await sleep(restMs);
        const startMs = performance.now();
        Object.assign(this, (await this.walk.next()).value ?? { isLast: true });
        // Resting as long as each step took leaves the node at least half of its time.
        restMs = performance.now() - startMs;
      }
    } catch (error) {
      this.error = messageOf(error);
    }
    this.isRunning = false;
    this.changed();
  }
}

/** Starts a walk whenever `inputs` change, and pauses it each time it has found `pageSize` more results. */
export function useScan<T>(start: () => Walk<T>, inputs: readonly unknown[], pageSize: number): Scan<T> {
  const [, setChanges] = useState(0);
  const walker = useMemo(() => new Walker(start(), pageSize, () => setChanges((count) => count + 1)), inputs);
  useEffect(() => {
    walker.resume();
    return () => walker.stop();
  }, [walker]);
  return walker;
}

/** Says how far a walk has come, with a button that stops or continues it. */
export function ScanState<T>({ scan, finished }: { scan: Scan<T>; finished: string }): VNode {
  const { error, isLast, isRunning, examined } = scan;
  if (error !== undefined) return <Problem error={error} />;
  return (
    <div class="pager">
      <span role="status">{isLast ? finished : `About ${countText(examined)} keys examined`}</span>
      {!isLast && (
        <button type="button" onClick={() => (isRunning ? scan.stop() : scan.resume())}>
          {isRunning ? 'Stop' : 'More'}
        </button>
      )}
    </div>
  );
}
