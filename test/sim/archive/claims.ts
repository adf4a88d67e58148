/** Holds what the archive has claimed during a run against real restores. README.md lists the invariants. */

import assert from 'node:assert/strict';
import { CUT_MS } from '../../../src/keyspace/rows/cut-mark.ts';
import { ArchiveFiles } from '../../../src/tools/archive/archive-files.ts';
import type { Catalog } from '../../../src/tools/archive/catalog.ts';
import { checkedCatalog } from '../../../src/tools/archive/checked-catalog.ts';
import { gapsOf } from '../../../src/tools/archive/coverage.ts';
import { cutText, gapText } from '../../../src/tools/archive/show-archive.ts';
import { inPlace } from '../../../src/tools/backup/open-place.ts';
import { restoreCluster } from '../../../src/tools/backup/run-cluster-backup.ts';
import { MemoryBucket } from '../node/memory-bucket.ts';
import type { Prng } from '../prng.ts';
import { type Bank, TARGET, type Tool } from './bank.ts';
import type { BucketImage, FaultyBucket } from './faulty-bucket.ts';

const KEYRING = 'encryption/keyring';

/** The chance that an image is restored although nothing was lost just before it. */
const SAMPLE_CHANCE = 0.03;

/** A reader that ran beside the archiver. Its result is false if it failed after the store had lost a file. */
export interface Reading {
  readonly kind: 'restore' | 'verify';
  readonly tool: Tool<boolean>;
}

export class Claims {
  restores = 0;
  private readonly bank: Bank;
  private readonly bucket: FaultyBucket;
  private readonly random: Prng;

  constructor(bank: Bank, bucket: FaultyBucket, random: Prng) {
    this.bank = bank;
    this.bucket = bucket;
    this.random = random;
  }

  async judge(readings: readonly Reading[], signalMs: number): Promise<void> {
    for (const reading of readings) await this.judgeReading(reading);
    const last = this.bucket.takeImage();
    let [seenLossMs, checkedLossMs, newestCut] = [0, 0, 0];
    for (const [image, catalog] of await this.catalogs()) {
      const { lastLossMs } = image;
      assert.ok(catalog.newestCut >= newestCut || lastLossMs > 0, 'an older catalog has replaced a newer one');
      ({ newestCut } = catalog);
      const isChecked = catalog.check.atMs > lastLossMs;
      if (isChecked && (lastLossMs > checkedLossMs || image === last || this.random.chance(SAMPLE_CHANCE))) {
        await this.restoreWindows(image, catalog, 'the archiver');
        checkedLossMs = lastLossMs;
      } else if (lastLossMs > seenLossMs && (this.bank.encryptionKey === undefined || image.objects.has(KEYRING))) {
        const listed = await this.inArchive([image.objects], checkedCatalog);
        for (const each of listed) await this.restoreWindows(image, each.catalog, 'backup list');
      }
      seenLossMs = lastLossMs;
      if (image === last && lastLossMs === 0) assert.deepEqual(gapsOf(catalog).map(gapText), [], 'there is a gap');
    }
    await this.restore(last, Math.ceil(signalMs / CUT_MS), 'the last SIGTERM');
  }

  private async judgeReading({ kind, tool }: Reading): Promise<void> {
    if (!(await this.bank.resultOf(tool)) || kind === 'verify') return;
    const [, time = ''] = /the archive at (.*Z)/.exec(tool.lines.join('\n')) ?? [];
    await this.bank.audit(tool.machine, Date.parse(time));
    this.restores++;
  }

  /** A claim counts even if the keyring is lost, so it is read with a copy of that. */
  private async catalogs(): Promise<(readonly [BucketImage, Catalog])[]> {
    const { images, lost } = this.bucket;
    const keyring = [...lost].filter(([name]) => name === KEYRING);
    const readable = images.map(({ objects }) => new Map([...keyring, ...objects]));
    const catalogs = await this.inArchive(readable, (files) => files.readCatalog());
    return images.flatMap((image, i) => (catalogs[i] === undefined ? [] : [[image, catalogs[i]] as const]));
  }

  private inArchive<T>(
    all: readonly BucketImage['objects'][],
    read: (files: ArchiveFiles) => Promise<T>,
  ): Promise<T[]> {
    const results: T[] = [];
    const tool = this.bank.startTool(
      ({ disk }) => new MemoryBucket(all[results.length]).open(disk),
      async (parts) => {
        while (results.length < all.length)
          results.push(
            await inPlace(TARGET, parts, 'nothing', ({ place }) => read(new ArchiveFiles(place, parts.disk))),
          );
        return results;
      },
    );
    return this.bank.resultOf(tool);
  }

  /** The ends of a window are where a wrong claim is most likely. */
  private async restoreWindows(image: BucketImage, { windows }: Catalog, claimant: string): Promise<void> {
    for (const { from, to } of windows)
      for (const cut of new Set([from, from + this.random.below(to - from + 1), to]))
        await this.restore(image, cut, claimant);
  }

  private async restore({ objects }: BucketImage, cut: number, claimant: string): Promise<void> {
    const { bank } = this;
    const tool = bank.startTool(
      ({ disk }) => new MemoryBucket(objects).open(disk),
      (parts) => restoreCluster(TARGET, { time: cut * CUT_MS }, '/data', parts),
    );
    await bank
      .resultOf(tool)
      .catch((error: unknown) => assert.fail(`${claimant} has promised ${cutText(cut)}, but: ${String(error)}`));
    await bank.audit(tool.machine, cut * CUT_MS);
    this.restores++;
  }
}
