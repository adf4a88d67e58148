/**
 * Sends a large new value to the replicas of its row, in parts, while a transaction has the row locked
 * (docs/design/large-values.md). The receiving side is replica/uploads.ts.
 *
 * Each part is read once and sent to all replicas, so the slowest one sets the pace. A replica that fails, falls silent or
 * becomes unhealthy is left behind, and later copies the row from the others. This node is no exception, since its slow disk
 * would keep the row locked for the clients of all nodes.
 *
 * Invariants:
 * - An upload succeeds only if a quorum of the row's replicas has all its parts durably.
 * - An upload sends at most one part per tick, and a replica has no more parts unanswered than its window allows (upload-window.ts).
 */

import { ByteWriter } from '../../util/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { type Env, monotonicMs, tickEnd } from '../../env/env.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import type { ElementScan } from '../../keyspace/cells/element-scan.ts';
import { elementLength } from '../../keyspace/cells/element-pack.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { uploadedState } from '../../keyspace/state/row-upload.ts';
import { putElement, putPart, type UploadName, UPLOAD } from '../replica/upload-message.ts';
import type { CompleteUpload } from '../replica/uploads.ts';
import { type Tally, tallyOf } from '../register/quorum.ts';
import type { Peers } from '../../cluster/peers.ts';
import { UploadWindow } from './upload-window.ts';

/** The most elements and bytes in one part of an upload. Such a part is about a millisecond of work for a node. */
const PART_ELEMENTS = 500;
const MAX_PART_BYTES = 256 * 1024;

/** The smallest limit on the size of an upload's parts, however low `cluster-copy-threshold` is set. */
const MIN_PART_BYTES = 512;

/** How often a waiting upload checks whether its replicas are still healthy. */
const HEALTH_CHECK_MS = 50;

/**
 * A replica that has answered no part during so many checks is left behind, if the upload waits for nobody else. It must then
 * fetch the whole value, so even a late one gets the time of a garbage collection.
 */
const SILENT_CHECKS = 20;
const SILENT_CHECKS_IF_LATE = 2;

export interface UploaderOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly view: Pick<
    ClusterView,
    'self' | 'topology' | 'replicas' | 'isHealthy' | 'isLate' | 'silentMs' | 'patienceMs'
  >;
  /** Returns the size in bytes above which a value is not sent in one message. */
  limit(): number;
  readonly peers: Pick<Peers, 'call'>;
  /** See `Keyspace.losses`. */
  losses(head: Uint8Array): string;
  /** See `Uploads.adopt`. */
  adopt(upload: CompleteUpload): Promise<boolean>;
}

export interface UploadedValue {
  /** The row's new state without its elements, as `stateToUpload` returns it. */
  readonly state: Uint8Array;
  readonly scan: ElementScan;
  /** Set if this node has stored the elements of the scan already. */
  readonly cells: CellsAhead | undefined;
}

/** A replica that receives an upload. */
interface Target {
  readonly member: MemberId;
  readonly window: UploadWindow;
  /** The health checks that have found parts unanswered, since its last answer. */
  silentChecks: number;
  hasFailed: boolean;
}

/**
 * Sends a value to the row's replicas, and calls `onPart` after each part. Resolves to a state that refers to the uploaded
 * elements, or to undefined if no quorum has stored them.
 */
export async function upload(
  options: UploaderOptions,
  name: UploadName,
  value: UploadedValue,
  onPart: () => void,
): Promise<Uint8Array | undefined> {
  const run = new UploadRun(options, name);
  const health = options.env.jobs.every({ name: 'upload-watch', intervalMs: HEALTH_CHECK_MS }, () => run.check());
  try {
    return await run.send(value, onPart);
  } catch (thrown) {
    if (!isStorageError(thrown)) throw thrown;
    options.env.log.error('failed to read a large value while uploading it to its replicas', { cause: thrown.message });
    return undefined;
  } finally {
    health.cancel();
  }
}

class UploadRun {
  private wake: () => void = () => {};
  private readonly options: UploaderOptions;
  private readonly name: UploadName;
  private readonly epoch: number;
  private readonly tally: Tally;
  private readonly targets: readonly Target[];
  private parts = 0;
  /** The total encoded size in bytes of the elements that were added to parts so far. */
  private size = 0;

  constructor(options: UploaderOptions, name: UploadName) {
    const { view } = options;
    this.options = options;
    this.name = name;
    this.epoch = view.topology?.epoch ?? 0;
    this.tally = tallyOf(view.replicas(slotOfRow(name.row)));
    this.targets = this.tally.members.map((member) => ({
      member,
      window: new UploadWindow(),
      silentChecks: 0,
      hasFailed: false,
    }));
  }

  async send({ state, scan, cells }: UploadedValue, onPart: () => void): Promise<Uint8Array | undefined> {
    const { options, name, epoch, targets } = this;
    const own = cells && targets.find(({ member }) => member === options.view.self);
    const losses = cells && options.losses(cells.head);
    const receivers = targets.filter((target) => target !== own);
    for (let hasMore = true; hasMore;) {
      if (!(await this.untilReplicasHave('room'))) return undefined;
      const part = this.newPart();
      hasMore = await this.fill(part, scan);
      this.sendTo(receivers, part);
      onPart();
      await tickEnd(this.options.env.timers);
    }
    const uploaded = uploadedState(state, this.name.id, this.size);
    this.sendTo(receivers, this.newPart(uploaded));
    if (own !== undefined && cells !== undefined) {
      const upload = { row: name.row, id: name.id, epoch, generation: cells.generation, state: uploaded };
      if (options.losses(cells.head) === losses) void options.adopt(upload).then(this.expectAnswer(own, 0));
      else own.hasFailed = true;
    }
    return (await this.untilReplicasHave('all')) ? uploaded : undefined;
  }

  check(): void {
    for (const target of this.targets) if (target.window.unanswered > 0) target.silentChecks++;
    this.wake();
  }

  private get partBytes(): number {
    return Math.max(MIN_PART_BYTES, Math.min(MAX_PART_BYTES, this.options.limit()));
  }

  private newPart(state?: Uint8Array): ByteWriter {
    // A part's last element may exceed the size limit. The buffer is an eighth larger than the limit, so that it rarely
    // has to grow.
    const writer = new ByteWriter(state === undefined ? Math.ceil(1.125 * this.partBytes) : undefined);
    putPart(writer, this.name, this.parts++, state);
    return writer;
  }

  /** Adds the next elements to the part. Resolves to false if the scan has ended. */
  private async fill(part: ByteWriter, scan: ElementScan): Promise<boolean> {
    const endBytes = part.length + this.partBytes;
    for (let count = 0; count < PART_ELEMENTS && part.length <= endBytes;) {
      try {
        if (!scan.next()) return false;
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        await thrown.load();
        continue;
      }
      putElement(part, scan);
      this.size += elementLength(scan.key, scan.value);
      count++;
    }
    return true;
  }

  private sendTo(targets: readonly Target[], part: ByteWriter): void {
    const payload = part.written();
    for (const target of targets) {
      if (target.hasFailed) continue;
      const answered = this.expectAnswer(target, payload.length / this.partBytes);
      this.options.peers.call(target.member, UPLOAD, payload, { epoch: this.epoch }, (answer) =>
        answered(answer !== undefined),
      );
    }
  }

  /** Counts a part as unanswered by the replica, until the returned function is called. A full part has the size 1. */
  private expectAnswer(target: Target, size: number): (isStored: boolean) => void {
    const { env, view } = this.options;
    const sentMs = monotonicMs(env.clock);
    const answered = target.window.send(size);
    return (isStored) => {
      answered(monotonicMs(env.clock) - sentMs <= view.patienceMs(target.member));
      target.silentChecks = 0;
      if (!isStored) target.hasFailed = true;
      this.wake();
    };
  }

  /**
   * Waits until each replica that has not failed has room for another part, or has answered all parts. Resolves to false if so
   * many replicas have failed that no quorum can store the upload.
   */
  private async untilReplicasHave(what: 'room' | 'all'): Promise<boolean> {
    const { tally, targets } = this;
    const { view } = this.options;
    for (;;) {
      let failed = 0;
      for (const { member, hasFailed } of targets) if (hasFailed) failed |= tally.bitOf(member);
      if (tally.isHopeless(failed)) return false;
      for (const target of targets) {
        const without = failed | tally.bitOf(target.member);
        // Give up on an unhealthy replica only if the others still form a quorum. Otherwise keep waiting for it,
        // because it may only be busy.
        if (target.member === view.self || view.isHealthy(target.member) || tally.isHopeless(without)) continue;
        target.hasFailed = true;
        failed = without;
      }
      const awaited = targets.filter(
        ({ hasFailed, window }) => !hasFailed && (what === 'all' ? window.unanswered > 0 : window.isFull),
      );
      // The failure detector takes longer than the write may wait, if only the link to such a replica is cut.
      const areSilent = awaited.every(({ member, silentChecks, window }) => {
        // A replica that owes only the last answer loses nothing, since it can install the value while its fsync is running.
        if (what === 'all' && window.unanswered === 1) return true;
        if (!view.isLate(member)) return silentChecks >= SILENT_CHECKS;
        // Each upload would otherwise give a paused replica that time anew.
        return Math.max(silentChecks, view.silentMs(member) / HEALTH_CHECK_MS) >= SILENT_CHECKS_IF_LATE;
      });
      if (areSilent && !tally.isHopeless(awaited.reduce((bits, { member }) => bits | tally.bitOf(member), failed))) {
        for (const target of awaited) target.hasFailed = true;
        return true;
      }
      await new Promise<void>((resolve) => {
        this.wake = resolve;
      });
    }
  }
}
