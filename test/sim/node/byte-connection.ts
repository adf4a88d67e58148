/** A simulated client's connection that is read as bytes, for what is not text or not RESP. */

import type { Connection, Network } from '../../../src/env/env.ts';
import { encodeCommand, type Word } from '../../support/raw-client.ts';
import { decodeReply, Incomplete, type RespValue } from '../../support/resp-decoder.ts';

export class ConnectionEnded extends Error {}

/** Its reads reject with `ConnectionEnded`. */
export class ByteConnection {
  /** The bytes that have been read. */
  consumed = 0;
  private connection: Connection | undefined = undefined;
  private unsent: Buffer[] = [];
  private held: Buffer = Buffer.alloc(0);
  private isEnded = false;
  private wake = (): void => {};

  constructor(network: Network, at: { host: string; port: number }) {
    network.connect({
      ...at,
      onOpen: (connection) => {
        this.connection = connection;
        if (this.isEnded) connection.destroy();
        else for (const bytes of this.unsent) connection.write(bytes);
        return {
          onData: (bytes, end) => {
            this.held = Buffer.concat([this.held, bytes.subarray(0, end)]);
            this.wake();
          },
          onDrain: () => {},
          onClose: () => this.end(),
        };
      },
      onFail: () => this.end(),
    });
  }

  send(...words: readonly Word[]): void {
    if (this.connection === undefined) this.unsent.push(encodeCommand(words));
    else if (!this.isEnded) this.connection.write(encodeCommand(words));
  }

  call(...words: readonly Word[]): Promise<RespValue> {
    this.send(...words);
    return this.value();
  }

  async value(): Promise<RespValue> {
    for (;;) {
      const decoded = this.isEnded ? undefined : decodeReply(this.held, 0, 'buffer');
      if (decoded !== undefined && !(decoded instanceof Incomplete)) {
        this.take(decoded.end);
        return decoded.value;
      }
      await this.more();
    }
  }

  /** Reads past `mark`, and returns the bytes before it. */
  async upTo(mark: string): Promise<Buffer> {
    while (this.isEnded || !this.held.includes(mark)) await this.more();
    return this.take(this.held.indexOf(mark) + mark.length).subarray(0, -mark.length);
  }

  end(): void {
    if (!this.isEnded) this.connection?.destroy();
    this.isEnded = true;
    this.wake();
  }

  private take(length: number): Buffer {
    const taken = this.held.subarray(0, length);
    this.held = this.held.subarray(length);
    this.consumed += length;
    return taken;
  }

  private async more(): Promise<void> {
    if (!this.isEnded) await new Promise<void>((resolve) => (this.wake = resolve));
    if (this.isEnded) throw new ConnectionEnded();
  }
}
