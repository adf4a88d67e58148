/**
 * Whether this node may have lost writes that it had acknowledged: the machine stopped before everything was on disk
 * while `appendfsync` did not wait for the disk, `kvorum repair` could not save everything, or an older copy of the
 * data directory was put back.
 *
 * ```
 * durable value "healing"  not empty: a damaged table was being healed (repl/recovery/damaged-tables.ts), as "lost records"
 * durable value "boot"   empty: everything acknowledged is on disk
 *                        "lost records": written by `kvorum repair`
 *                        "older copy": other members know of a later run
 *                        else the boot id at the start of a run that may acknowledge what is not on disk
 * ```
 *
 * A killed process loses nothing, since its writes are in the memory of the machine; so after a start in the same
 * boot nothing is missing. Without boot ids, every run that did not stop cleanly may have lost something.
 *
 * Invariants: the mark is durable before the node serves clients with a policy that needs it, and is cleared only
 * once everything is on disk and no slot is suspect any more.
 */

import type { DurableValues } from '../cluster/durable-values.ts';
import type { Engine } from '../engine/engine.ts';
import { EngineError } from '../engine/engine-error.ts';
import type { FsyncPolicy } from '../engine/store.ts';
import type { Env } from '../env/env.ts';
import { localKey } from '../keyspace/rows/row-key.ts';
import { BOOT, LOST_RECORDS } from '../repl/recovery/slot-recovery.ts';
import { HEALING } from '../repl/recovery/damaged-tables.ts';

/** Written last: once it is durable, everything is. */
const STOP_KEY = localKey('stop');

const OLDER_COPY = 'older copy';

const REASONS: ReadonlyMap<string, string> = new Map([
  [LOST_RECORDS, 'a repair has lost records'],
  [OLDER_COPY, 'the data directory is an older copy that was put back'],
]);

/** How long to wait at a stop for a disk that does not accept the last writes. */
const STOP_WAIT_MS = 5_000;

type BootStore = DurableValues & Pick<Engine, 'flush'>;

export class BootMark {
  /** Writes that earlier runs acknowledged may be lost. */
  readonly mayHaveForgotten: boolean;
  /** Moreover, any record may be gone, or replaced by an older one. */
  readonly hasLostRecords: boolean;
  /** Why that is so, for an operator. */
  readonly reason: string;
  private readonly values: BootStore;
  /** The mark of this run, needed as soon as it may acknowledge what is not on disk. */
  private readonly text: string;
  private written: string;
  private isSuspect: boolean;
  private wasWeak: boolean;
  private isOutdated = false;
  private isClosed = false;

  private constructor(values: BootStore, bootId: string, policy: FsyncPolicy) {
    this.values = values;
    this.text = bootId === '' ? 'unknown' : bootId;
    this.wasWeak = policy !== 'always';
    this.written = Buffer.from(values.getValue(BOOT) ?? '').toString('latin1');
    const isHealing = (values.getValue(HEALING) ?? '').length > 0;
    this.hasLostRecords = isHealing || this.written === LOST_RECORDS;
    this.mayHaveForgotten = isHealing || (this.written !== '' && (bootId === '' || this.written !== bootId));
    this.reason =
      REASONS.get(isHealing ? LOST_RECORDS : this.written) ?? 'this machine stopped before its disk had everything';
    this.isSuspect = this.mayHaveForgotten;
  }

  /** Reads the mark, and writes that of this run durably. `engine` has recovered its data. */
  static async open(engine: Engine, bootId: string, policy: FsyncPolicy): Promise<BootMark> {
    const mark = new BootMark(engine, bootId, policy);
    if (policy === 'always' && mark.written !== '' && !mark.mayHaveForgotten) {
      // Writes of an earlier run in this boot may still be only in the memory of the machine.
      await engine.flush();
      await mark.write('');
    }
    await mark.follow(policy);
    return mark;
  }

  /** No slot is suspect any more. */
  async recovered(): Promise<void> {
    if (this.isClosed) return;
    // After a power failure only newer versions are fetched, not records that were lost under the same version.
    if (this.hasLostRecords || (this.values.getValue(HEALING) ?? '').length > 0) await this.values.flush();
    if (this.isClosed || this.isOutdated) return;
    this.isSuspect = false;
    await this.values.setValue(HEALING, new Uint8Array(0));
    await this.write(this.wasWeak ? this.text : '');
  }

  /** This directory is an older copy: the next run must fetch what is missing. */
  async outdated(): Promise<void> {
    if (this.isClosed) return;
    this.isSuspect = true;
    this.isOutdated = true;
    await this.write(OLDER_COPY);
  }

  /** `appendfsync` was changed to `policy`. After a weak policy only a clean stop, or the next run, clears the mark. */
  async follow(policy: FsyncPolicy): Promise<void> {
    if (policy === 'always' || this.isClosed) return;
    this.wasWeak = true;
    if (!this.isSuspect) await this.write(this.text);
  }

  /**
   * Called when the node has stopped writing: clears the mark once everything is on disk, unless the disk takes too
   * long.
   */
  async stop(engine: Engine, timers: Env['timers']): Promise<void> {
    this.isClosed = true;
    if (this.isSuspect || this.written === '' || engine.refusal !== undefined) return;
    engine.setFsyncPolicy('always');
    const batch = engine.newBatch();
    batch.put(STOP_KEY, Buffer.from(this.written, 'latin1'));
    try {
      const sequence = engine.write(batch);
      engine.flushGroup();
      if (await isDurable(engine, sequence, timers)) await this.write('');
    } catch (error) {
      // The mark remains: the next run assumes that this one has lost something.
      if (!(error instanceof EngineError)) throw error;
    }
  }

  private async write(text: string): Promise<void> {
    if (text === this.written) return;
    await this.values.setValue(BOOT, Buffer.from(text, 'latin1'));
    this.written = text;
  }
}

/** False: it was not durable within `STOP_WAIT_MS`. */
function isDurable(engine: Engine, sequence: number, timers: Env['timers']): Promise<boolean> {
  if (engine.durableSequence >= sequence) return Promise.resolve(true);
  return new Promise((resolve) => {
    const end = (isOnDisk: boolean): void => {
      stopListening();
      timer.cancel();
      resolve(isOnDisk);
    };
    const timer = timers.after(STOP_WAIT_MS, () => end(false));
    const stopListening = engine.onDurable(() => {
      if (engine.durableSequence >= sequence) end(true);
    });
  });
}
