/**
 * A restore or a verification announces itself in the target, so that pruning spares what it reads. Its *pin* is an
 * empty file, which is not encrypted:
 *
 * ```
 * readers/<subject>.<reader>.<expiry>   subject: `archive`, or the oldest snapshot that it reads; expiry: ms since 1970
 * ```
 *
 * A reader stores its pin and then reads a catalog or a list. Pruning replaces or removes that and then looks for pins.
 * So either the pruning sees the reader, or the reader never learns of the pruned files.
 */

import { type Env, messageOf } from '../../env/env.ts';
import { EMPTY } from '../../util/bytes.ts';
import { FolderPlace } from './folder-place.ts';
import { type BackupPlace, READERS } from './place.ts';

export const ARCHIVE_SUBJECT = 'archive';

/** The pin of a killed reader lasts this long. What exceeds `RENEW_MS` allows for stalls and for clocks that differ. */
const PIN_MS = 600_000;
const RENEW_MS = 60_000;

export interface Pin {
  readonly subject: string;
  readonly reader: string;
}

export interface ReadersParts {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random'>;
  readonly print: (line: string) => void;
}

export class Readers {
  private readonly place: BackupPlace;
  private readonly parts: ReadersParts;

  constructor(place: BackupPlace, parts: ReadersParts) {
    this.place = place;
    this.parts = parts;
  }

  /** Runs `work` under a pin. A reader that may not write to the target runs without one, and says so. */
  async pinning<T>(subject: string, work: () => Promise<T>): Promise<T> {
    const { env, print } = this.parts;
    // Only a writer makes this directory, so that it owns it. One of an earlier release would not look for pins.
    if (this.place instanceof FolderPlace && !this.place.has(READERS)) return work();
    const reader = Buffer.from(env.random.bytes(6)).toString('hex');
    const stored: string[] = [];
    const renew = async (): Promise<void> => {
      const name = `${subject}.${reader}.${Math.ceil(env.clock.wallMs()) + PIN_MS}`;
      await this.place.write(`${READERS}/${name}`, EMPTY);
      // The previous pin stays, because a listing that is under way may miss the new one.
      if (stored.push(name) > 2) await this.discard(stored.splice(0, 1));
    };
    let renewing = renew().catch((error: unknown) =>
      print(`warning: cannot write to ${this.place.name}, so --keep may remove files meanwhile: ${messageOf(error)}`),
    );
    await renewing;
    const timer = env.timers.every(RENEW_MS, () => {
      renewing = renewing.then(renew).catch(() => undefined);
    });
    try {
      return await work();
    } finally {
      timer.cancel();
      await renewing;
      await this.discard(stored);
    }
  }

  /** Returns the pins that are in force, and removes those that have expired. */
  async pins(): Promise<Pin[]> {
    const nowMs = this.parts.env.clock.wallMs();
    const pins: Pin[] = [];
    for (const name of await this.place.names(READERS)) {
      const [subject = '', reader = '', expiry] = name.split('.');
      if (Number(expiry) > nowMs) pins.push({ subject, reader });
      else await this.discard([name]);
    }
    return pins;
  }

  /** A pin that cannot be removed expires. */
  private async discard(names: readonly string[]): Promise<void> {
    for (const name of names) await this.place.remove(`${READERS}/${name}`).catch(() => undefined);
  }
}
