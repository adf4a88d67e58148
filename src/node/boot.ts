/**
 * Detects at startup whether this node may have lost acknowledged writes. That happens if the machine crashed while
 * `appendfsync` did not wait for the disk, if `kvorum repair` could not save everything, or if an older copy of the
 * data directory was restored. The *boot mark* is the durable value "boot":
 *
 * ```
 * durable value "boot"     empty: every acknowledged write is on disk
 *                          "lost records": written by `kvorum repair`
 *                          "older copy": other members know of a later run
 *                          otherwise the machine's boot id, during a run that may acknowledge writes before they are on disk
 * durable value "healing"  not empty: a damaged table was being healed (damaged-tables.ts); treated like "lost records"
 * ```
 *
 * A killed process loses nothing, because its writes are in the operating system's page cache. So if the boot id is
 * unchanged, nothing is missing. On a system without boot ids, every unclean stop counts as a possible loss.
 *
 * Invariants: the mark is durable before the node serves clients with an fsync policy that needs it. It is cleared only
 * when everything is on disk and no slot is recovering.
 */

import { Lifetime } from '../background/lifetime.ts';
import type { DurableValues } from '../schema/durable-values.ts';
import type { Engine } from '../engine/engine.ts';
import { isStorageError } from '../engine/engine-error.ts';
import type { FsyncPolicy } from '../engine/store.ts';
import type { Env } from '../env/env.ts';
import { localKey } from '../keyspace/rows/row-key.ts';
import { BOOT, LOST_RECORDS } from '../repl/recovery/slot-recovery.ts';
import { HEALING } from '../repl/recovery/damaged-tables.ts';

/** The last record of a clean stop. Once it is durable, all earlier ones are. */
const STOP_KEY = localKey('stop');

const OLDER_COPY = 'older copy';

const REASONS: ReadonlyMap<string, string> = new Map([
  [LOST_RECORDS, 'kvorum repair could not save all records'],
  [OLDER_COPY, 'the data directory is an older copy that was restored'],
]);

/** How long a stopping node waits for its last writes to reach the disk. */
const STOP_WAIT_MS = 5_000;

type BootStore = DurableValues & Pick<Engine, 'flush'>;

export class BootMark {
  /** Whether writes that earlier runs acknowledged may have been lost. */
  readonly mayHaveLostWrites: boolean;
  /** Whether the loss may go beyond recent writes: any record may be missing, or replaced by an older one. */
  readonly hasLostRecords: boolean;
  /** The cause of the possible loss, for the log. */
  readonly reason: string;
  private readonly values: BootStore;
  /** The mark that this run stores while it may acknowledge writes before they are on disk. */
  private readonly text: string;
  private written: string;
  private needsRecovery: boolean;
  private wasWeak: boolean;
  private isOutdated = false;
  private readonly life = new Lifetime();

  private constructor(values: BootStore, bootId: string, policy: FsyncPolicy) {
    this.values = values;
    this.text = bootId === '' ? 'unknown' : bootId;
    this.wasWeak = policy !== 'always';
    this.written = Buffer.from(values.getValue(BOOT) ?? '').toString('latin1');
    const isHealing = (values.getValue(HEALING) ?? '').length > 0;
    this.hasLostRecords = isHealing || this.written === LOST_RECORDS;
    this.mayHaveLostWrites = isHealing || (this.written !== '' && (bootId === '' || this.written !== bootId));
    this.reason =
      REASONS.get(isHealing ? LOST_RECORDS : this.written) ?? 'this machine stopped before all writes were on disk';
    this.needsRecovery = this.mayHaveLostWrites;
  }

  /** Reads the previous mark and durably writes that of this run. Requires: `engine` has replayed its log. */
  static async open(engine: Engine, bootId: string, policy: FsyncPolicy): Promise<BootMark> {
    const mark = new BootMark(engine, bootId, policy);
    if (policy === 'always' && mark.written !== '' && !mark.mayHaveLostWrites) {
      // Writes of an earlier run since the machine booted may still be only in the page cache.
      await engine.flush();
      await mark.write('');
    }
    await mark.follow(policy);
    return mark;
  }

  /** Whether the next run will have to recover lost writes. */
  get isRecoveryDue(): boolean {
    return this.needsRecovery;
  }

  /** Records that every slot has been recovered. */
  async recovered(): Promise<void> {
    if (this.life.isOver) return;
    // Flush first. A recovery after a power failure would fetch only newer versions, not records that were lost under
    // the same version.
    if (this.hasLostRecords || (this.values.getValue(HEALING) ?? '').length > 0) await this.values.flush();
    if (this.life.isOver || this.isOutdated) return;
    this.needsRecovery = false;
    await this.values.setValue(HEALING, new Uint8Array(0));
    await this.write(this.wasWeak ? this.text : '');
  }

  /** Records that this directory is an older copy, so that the next run fetches the missing writes. */
  async outdated(): Promise<void> {
    if (this.life.isOver) return;
    this.needsRecovery = true;
    this.isOutdated = true;
    await this.write(OLDER_COPY);
  }

  /** Called when `appendfsync` changes. After a weak policy, only a clean stop or the next run clears the mark. */
  async follow(policy: FsyncPolicy): Promise<void> {
    if (policy === 'always' || this.life.isOver) return;
    this.wasWeak = true;
    if (!this.needsRecovery) await this.write(this.text);
  }

  /** Clears the mark once everything is on disk, unless that takes too long. Requires: the node has stopped writing. */
  async stop(engine: Engine, timers: Env['timers']): Promise<void> {
    this.life.end();
    if (this.needsRecovery || this.written === '' || engine.refusal !== undefined) return;
    engine.setFsyncPolicy('always');
    const batch = engine.newBatch();
    batch.put(STOP_KEY, Buffer.from(this.written, 'latin1'));
    try {
      const sequence = engine.write(batch);
      engine.flushGroup();
      if (await isDurable(engine, sequence, timers)) await this.write('');
    } catch (error) {
      // The mark remains, so after a reboot the next run assumes that writes were lost.
      if (!isStorageError(error)) throw error;
    }
  }

  private async write(text: string): Promise<void> {
    if (text === this.written) return;
    await this.values.setValue(BOOT, Buffer.from(text, 'latin1'));
    this.written = text;
  }
}

/** Waits until `sequence` is durable. Returns false after `STOP_WAIT_MS`. */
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
