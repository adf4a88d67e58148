/** The commands that bring a part of a follower's large collection up to date, while they are being made. */

import { DamagedError } from '../../../util/byte-cursor.ts';
import { bytesOf, EMPTY } from '../../../util/bytes.ts';
import type { Abilities } from '../abilities.ts';
import { type CommandWord, EncodedCommands } from '../encoded-commands.ts';
import type { SentCommand } from '../sent-commands.ts';
import type { Part } from './key-image.ts';

/** A patch ends after so many elements or bytes, which take about a millisecond to read. */
const MAX_ELEMENTS = 1_000;
const MAX_BYTES = 256 * 1024;

export interface PartRequest {
  readonly key: Uint8Array;
  readonly abilities: Abilities;
  readonly part: Part;
}

export interface Cell {
  readonly name: string;
  readonly tag: number;
  readonly key: Uint8Array;
}

export class Patch {
  readonly commands = new EncodedCommands();
  readonly request: PartRequest;
  /** These three become fields of the key's image. */
  readonly rest: string[] = [];
  readonly postponed: string[] = [];
  outline: Uint8Array = EMPTY;
  private elements = 0;
  private bytes = 0;

  constructor(request: PartRequest) {
    this.request = request;
  }

  get isFull(): boolean {
    return this.elements >= MAX_ELEMENTS || this.bytes >= MAX_BYTES;
  }

  /** Returns the listed cells with one of these tags. Throws `DamagedError` if a key is shorter than `leastBytes`. */
  cells(tags: readonly number[], leastBytes: number): Cell[] {
    return this.request.part.cells.flatMap((name) => {
      const tag = name.charCodeAt(0);
      if (!tags.includes(tag)) return [];
      if (name.length <= leastBytes) throw new DamagedError('the key of an element is too short');
      return [{ name, tag, key: bytesOf(name.slice(1)) }];
    });
  }

  /** Calls `visit` with each cell until the patch is full, and leaves the others to the next read. */
  each(cells: readonly Cell[], visit: (cell: Cell) => void): void {
    for (const cell of cells) {
      if (this.isFull) this.rest.push(cell.name);
      else {
        this.count(cell.key.length);
        visit(cell);
      }
    }
  }

  count(bytes: number): void {
    this.elements++;
    this.bytes += bytes;
  }

  /** Adds a command on the key. A name may have two words. */
  add(name: SentCommand | `${SentCommand} ${string}`, words: readonly CommandWord[] = []): void {
    this.commands.add([...(name.split(' ') as [SentCommand, ...string[]]), this.request.key, ...words]);
  }

  addIfAny(name: SentCommand, words: readonly CommandWord[]): void {
    if (words.length > 0) this.add(name, words);
  }
}
