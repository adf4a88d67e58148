/** Calls between the supervisor and one shard, over the IPC channel of their processes. */

import { messageOf } from '../../env/env.ts';

/** A child process as its parent sees it, or `process` in the child. */
export interface Endpoint {
  send(message: Message, sent: (error: Error | null) => void): unknown;
  on(event: 'message', listener: (message: Message) => void): unknown;
}

type Message =
  | { readonly id: number; readonly name: string; readonly args: readonly unknown[] }
  | { readonly id: number; readonly result: unknown }
  | { readonly id: number; readonly error: string };

/** A function of a channel has at most three parameters. */
type Functions<T> = { readonly [Name in keyof T]: (first: never, second: never, third: never) => unknown };

/** The other process ended before it answered. */
export class ChannelClosed extends Error {
  override readonly name = 'ChannelClosed';
}

/** `Theirs` are the functions that the other process offers. Calls start there in the order in which they were made. */
export class Channel<Theirs extends Functions<Theirs>> {
  private readonly endpoint: Endpoint;
  private readonly own: object;
  private readonly waiting = new Map<number, { resolve(result: unknown): void; reject(error: Error): void }>();
  private lastId = 0;
  private closed: ChannelClosed | undefined = undefined;

  /** The other process may call the methods of `own`. */
  constructor(endpoint: Endpoint, own: object) {
    this.endpoint = endpoint;
    this.own = own;
    endpoint.on('message', (message) => void this.receive(message));
  }

  /** Rejects with the message of what the function has thrown, or with `ChannelClosed`. */
  call<Name extends keyof Theirs & string>(
    name: Name,
    ...args: Parameters<Theirs[Name]>
  ): Promise<Awaited<ReturnType<Theirs[Name]>>> {
    if (this.closed !== undefined) return Promise.reject(this.closed);
    return new Promise((resolve, reject) => {
      const id = ++this.lastId;
      this.waiting.set(id, { resolve, reject });
      this.send({ id, name, args });
    });
  }

  close(reason: string): void {
    this.closed ??= new ChannelClosed(reason);
    for (const call of this.waiting.values()) call.reject(this.closed);
    this.waiting.clear();
  }

  private async receive(message: Message): Promise<void> {
    const { id } = message;
    if ('name' in message) {
      try {
        const method = Reflect.get(this.own, message.name) as (...args: unknown[]) => unknown;
        const [first, second, third] = message.args;
        this.send({ id, result: await method.call(this.own, first, second, third) });
      } catch (error) {
        this.send({ id, error: messageOf(error) });
      }
      return;
    }
    const call = this.waiting.get(id);
    this.waiting.delete(id);
    if ('error' in message) call?.reject(new Error(message.error));
    else call?.resolve(message.result);
  }

  private send(message: Message): void {
    // Sending fails only if the other process has ended, and `close` follows then.
    this.endpoint.send(message, () => {});
  }
}
