/** What a node remembers of the keys that it has sent to one follower: their outlines, and what was left out. */

import { EMPTY, bytesOf } from '../../util/bytes.ts';
import { rowName } from '../row-sink.ts';
import type { KeyImage } from './reads/key-image.ts';
import type { WantedKey } from './source-reads.ts';

/** Beyond this, the least recently changed lists and streams are forgotten, and sent whole at their next change. */
const MAX_OUTLINE_BYTES = 32 * 2 ** 20;
const ENTRY_BYTES = 200;

/** Further losses are not logged, and are counted each time that their keys are sent. */
const MAX_LOSSES = 10_000;

/** The losses that INFO names, and that are kept when a connection resumes. */
const NAMED_LOSSES = 10;
const MAX_NAMED_KEY_BYTES = 200;

/** What a follower lacks: the first losses by key, and the number of the others. */
export interface Losses {
  readonly named: readonly (readonly [name: string, loss: string])[];
  readonly others: number;
}

export class FollowerKeys {
  copied = 0;
  private readonly outlines = new Map<string, Uint8Array>();
  private outlineBytes = 0;
  private lost = new Map<string, string>();
  private otherLosses = 0;
  private readonly report: (text: string) => void;

  /** `report` is called with each new loss. */
  constructor(report: (text: string) => void) {
    this.report = report;
  }

  resumeWith({ named, others }: Losses): void {
    this.lost = new Map(named);
    this.otherLosses = others;
  }

  get losses(): Losses {
    const named: [string, string][] = [];
    for (const entry of this.lost) if (named.push(entry) === NAMED_LOSSES) break;
    return { named, others: this.otherLosses + this.lost.size - named.length };
  }

  outlineOf(key: WantedKey): Uint8Array {
    return this.outlines.get(nameOf(key)) ?? EMPTY;
  }

  note(key: WantedKey, { outline, loss }: KeyImage): void {
    if (outline.length + loss.length + this.outlines.size + this.lost.size === 0) return;
    const name = nameOf(key);
    this.forgetOutline(name);
    if (outline.length > 0) {
      this.outlines.set(name, outline);
      this.outlineBytes += ENTRY_BYTES + name.length + outline.length;
      for (const oldest of this.outlines.keys()) {
        if (this.outlineBytes <= MAX_OUTLINE_BYTES) break;
        this.forgetOutline(oldest);
      }
    }
    const short = name.slice(0, 1 + MAX_NAMED_KEY_BYTES);
    if (loss === '') this.lost.delete(short);
    else if (this.lost.size >= MAX_LOSSES && !this.lost.has(short)) this.otherLosses++;
    else if (this.lost.get(short) !== loss) {
      this.lost.set(short, loss);
      this.report(lossText([short, loss]));
    }
  }

  forgetDatabase(database: number): void {
    for (const name of this.outlines.keys()) if (name.charCodeAt(0) === database) this.forgetOutline(name);
    for (const name of this.lost.keys()) if (name.charCodeAt(0) === database) this.lost.delete(name);
  }

  private forgetOutline(name: string): void {
    const outline = this.outlines.get(name);
    if (outline === undefined) return;
    this.outlines.delete(name);
    this.outlineBytes -= ENTRY_BYTES + name.length + outline.length;
  }
}

export function lossText([name, loss]: Losses['named'][number]): string {
  return `${rowName({ database: name.charCodeAt(0), key: bytesOf(name.slice(1)) })}: ${loss}`;
}

function nameOf({ database, key }: WantedKey): string {
  return String.fromCharCode(database) + key;
}
