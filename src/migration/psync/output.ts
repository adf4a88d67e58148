/** The connection to a follower. Its writer waits for the socket, so a slow follower takes no more memory than a quick one. */

import { RawReply } from '../../commands/reply.ts';
import type { ClientConnection } from '../../dispatch/client-connection.ts';
import type { FollowerCounts } from '../../dispatch/follower-control.ts';
import type { Store } from '../../engine/store.ts';
import type { JobContext } from '../../util/jobs.ts';
import { type Command, EncodedCommands, namesIn } from './encoded-commands.ts';

export const CHUNK_BYTES = 256 * 1024;

/** The most bytes that wait for the socket. */
const MAX_UNSENT_BYTES = 2 * CHUNK_BYTES;
const PAUSE_MS = 5;

export class Disconnected extends Error {
  constructor() {
    super('the connection was closed');
  }
}

export interface OutputDeps {
  readonly connection: ClientConnection;
  readonly store: Pick<Store, 'lastSequence'>;
  readonly job: JobContext;
  readonly counts: FollowerCounts;
  /** The commands that the follower is known to lack. */
  readonly lacking: readonly string[];
  /** Called each time that one of them is sent. */
  onLacking(name: string): void;
}

/** Its methods reject with `Disconnected`. */
export class Output {
  /** The replication offset: the bytes of the commands so far, without those that wait for `flush`. */
  offset = 0;
  private readonly deps: OutputDeps;
  private readonly waiting = new EncodedCommands();
  private database = -1;

  constructor(deps: OutputDeps) {
    this.deps = deps;
  }

  add(words: Command): void {
    this.note(words[0]);
    this.waiting.add(words);
  }

  addEncoded(commands: Uint8Array): void {
    if (this.deps.lacking.length > 0) for (const name of namesIn(commands)) this.note(name);
    this.waiting.addBytes(commands);
  }

  select(database: number): void {
    if (database !== this.database) this.add(['SELECT', database]);
    this.database = database;
  }

  async flush(): Promise<void> {
    this.offset += this.waiting.bytes;
    for (const part of this.waiting.take()) await this.write(part);
    this.check();
  }

  /** Sends bytes that do not count towards the offset. They must not change afterwards. */
  async write(bytes: Uint8Array): Promise<void> {
    const { connection, store, job, counts } = this.deps;
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
      while (this.check() > MAX_UNSENT_BYTES) await job.sleep(PAUSE_MS);
      const chunk = bytes.subarray(at, at + CHUNK_BYTES);
      // Like any reply, it may show a write only when that is durable.
      connection.push(new RawReply(chunk, true), store.lastSequence);
      counts.sentBytes += chunk.length;
      if (chunk.length === CHUNK_BYTES) await job.rest();
    }
  }

  /** Returns the number of unsent bytes. */
  check(): number {
    const { connection } = this.deps;
    if (!connection.isOpen) throw new Disconnected();
    const { outputBuffer, outputMemory } = connection.counters();
    return outputBuffer + outputMemory;
  }

  private note(name: string): void {
    if (this.deps.lacking.includes(name)) this.deps.onLacking(name);
  }
}
