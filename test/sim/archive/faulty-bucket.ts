/** A store that delays requests, loses their replies, carries some out long after they were given up, and loses files. */

import { type Env, sleep } from '../../../src/env/env.ts';
import type { Bucket } from '../../../src/tools/backup/bucket-place.ts';
import { equalBytes } from '../../../src/util/bytes.ts';
import type { EventLoop } from '../event-loop.ts';
import { MemoryBucket } from '../node/memory-bucket.ts';
import type { Prng } from '../prng.ts';

const LATE_MS = 6_000;

export interface Link {
  /** The longest usual delay of a request, and of its reply. */
  readonly delayMs: number;
  /** The chance that an attempt gets no reply. */
  readonly lossChance: number;
  /** The chance that the client then gives up, as it does after several attempts. */
  readonly giveUpChance: number;
  /** How long the first read of a segment or a table takes. */
  readonly stallMs?: number;
}

/** The objects at one instant, and the wall time of the last loss before it. */
export interface BucketImage {
  readonly objects: ReadonlyMap<string, Uint8Array>;
  readonly lastLossMs: number;
}

export class FaultyBucket extends MemoryBucket {
  /** One for each write of the catalog, and for each loss. */
  readonly images: BucketImage[] = [];
  /** The last content of each lost file. */
  readonly lost = new Map<string, Uint8Array>();
  lastLossMs = 0;
  removals = 0;
  isCalm = false;
  private readonly loop: EventLoop;
  private readonly random: Prng;

  constructor(loop: EventLoop, random: Prng) {
    super();
    this.loop = loop;
    this.random = random;
  }

  lose(name: string): void {
    const bytes = this.objects.get(name);
    if (bytes === undefined) return;
    this.lost.set(name, bytes);
    this.objects.delete(name);
    this.lastLossMs = this.loop.clock.wallMs();
    this.takeImage();
  }

  /** Brings back the lost files that have not been written again, as from the old versions of a bucket. */
  putBack(isWanted: (name: string) => boolean): void {
    for (const [name, bytes] of this.lost) if (isWanted(name) && !this.objects.has(name)) this.objects.set(name, bytes);
  }

  over(link: Link, { disk, timers }: Pick<Env, 'disk' | 'timers'>): Bucket {
    const { loop, random } = this;
    const store = this.open(disk);
    let { stallMs = 0 } = link;
    const travel = (): Promise<void> => sleep(timers, random.next() * link.delayMs);
    const send = async <T>(request: () => Promise<T>, late?: () => unknown): Promise<T> => {
      for (await travel(); !this.isCalm && random.chance(link.lossChance); await sleep(timers, 250)) {
        if (late !== undefined && random.chance(0.5)) loop.post(random.below(LATE_MS * 1000), late);
        else await request();
        if (random.chance(link.giveUpChance)) throw new Error('the store does not answer');
      }
      return request().finally(travel);
    };
    const fetch = async <T>(name: string, request: () => Promise<T>): Promise<T> => {
      if (/(?:log|tables)\b/.test(name)) await sleep(timers, stallMs).then(() => (stallMs = 0));
      return send(request);
    };
    const change = <T>(request: () => Promise<T>): Promise<T> => send(request, request);
    return {
      list: (prefix) => send(() => store.list(prefix)),
      read: (name) => fetch(name, () => store.read(name)),
      readTagged: (name) => send(() => store.readTagged(name)),
      download: (name, path, part) => fetch(name, () => store.download(name, path, part)),
      upload: (name, path) => send(() => store.upload(name, path)),
      write: (name, bytes) => change(() => store.write(name, bytes)),
      writeIf: (name, bytes, tag) =>
        change(async () => {
          if ((await store.writeIf(name, bytes, tag)) !== undefined) this.takeImage();
          const found = await store.readTagged(name);
          return found !== undefined && equalBytes(found.bytes, bytes) ? found.tag : undefined;
        }),
      remove: (name) => {
        const meant = this.objects.get(name);
        if (!name.startsWith('readers/')) this.removals++;
        // A removal that arrives after the file was written again is a loss.
        const late = (): unknown => (this.objects.get(name) === meant ? store.remove(name) : this.lose(name));
        return send(() => store.remove(name), late);
      },
    };
  }

  takeImage(): BucketImage {
    const image = { objects: new Map(this.objects), lastLossMs: this.lastLossMs };
    this.images.push(image);
    return image;
  }
}
