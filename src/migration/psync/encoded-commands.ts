/** Commands in RESP, as a follower receives them. */

import { bytesOf, joinBytes, latin1 } from '../../util/bytes.ts';
import type { SentCommand } from './sent-commands.ts';

/** A string is in latin1. */
export type CommandWord = string | number | bigint | Uint8Array;

export type Command = readonly [SentCommand, ...CommandWord[]];

const LINE_END = '\r\n';
const CR = 0x0d;

/** A longer word is referred to, not copied. */
const COPIED_BYTES = 16 * 1024;

/** Returns the name of each command. Requires: the bytes are whole commands. */
export function namesIn(commands: Uint8Array): string[] {
  const names: string[] = [];
  let at = 0;
  const readLength = (): number => {
    const end = commands.indexOf(CR, at);
    const length = Number(latin1(commands, at + 1, end));
    at = end + LINE_END.length;
    return length;
  };
  while (at < commands.length) {
    for (let i = 0, words = readLength(); i < words; i++) {
      const length = readLength();
      if (i === 0) names.push(latin1(commands, at, at + length));
      at += length + LINE_END.length;
    }
  }
  return names;
}

export class EncodedCommands {
  bytes = 0;
  private parts: Uint8Array[] = [];
  private text = '';

  /** Words above `COPIED_BYTES` must not change until the commands have been taken and used. */
  add(words: Command): void {
    this.addText(`*${words.length}${LINE_END}`);
    for (const word of words) {
      const content = word instanceof Uint8Array ? word : String(word);
      this.addText(`$${content.length}${LINE_END}`);
      if (typeof content === 'string') this.addText(content);
      else this.addBytes(content);
      this.addText(LINE_END);
    }
  }

  /** Adds commands that are encoded already. */
  addBytes(bytes: Uint8Array): void {
    if (bytes.length <= COPIED_BYTES) {
      this.addText(latin1(bytes));
      return;
    }
    this.endText();
    this.parts.push(bytes);
    this.bytes += bytes.length;
  }

  take(): Uint8Array[] {
    this.endText();
    const { parts } = this;
    this.parts = [];
    this.bytes = 0;
    return parts;
  }

  takeJoined(): Uint8Array {
    return joinBytes(this.take());
  }

  private addText(text: string): void {
    this.text += text;
    this.bytes += text.length;
  }

  private endText(): void {
    if (this.text !== '') this.parts.push(bytesOf(this.text));
    this.text = '';
  }
}
