/** The quorum reads from which a follower's copy and stream are made. A read that fails is repeated. */

import { retryMs } from '../../background/retry.ts';
import { Args } from '../../commands/args.ts';
import { CommandError } from '../../commands/errors.ts';
import type { Reply } from '../../commands/reply.ts';
import { StreamedBulk } from '../../commands/streamed-bulk.ts';
import { Client } from '../../dispatch/client.ts';
import { NO_CONNECTION } from '../../dispatch/no-connection.ts';
import { runAtQuorum, scanPrefix } from '../../dispatch/own-commands.ts';
import { isCommandFailure } from '../../dispatch/command-failure.ts';
import { messageOf, monotonicMs } from '../../env/env.ts';
import { bulkOf, ChosenReads, type ChosenReadsDeps } from '../../features/change-feed/chosen-reads.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { DatabaseMark } from '../../keyspace/state/slot-marks.ts';
import { QUORUM } from '../../repl/coordinator/level.ts';
import { slotOf } from '../../schema/slot.ts';
import { bytesOf, copyOf, latin1 } from '../../util/bytes.ts';
import type { JobContext } from '../../util/jobs.ts';
import type { Abilities } from './abilities.ts';
import { CHUNK_BYTES } from './output.ts';
import { FOLLOWER_READ } from './reads/command.ts';
import { imageForm, type KeyImage, type Part, wireImageRequest, wireKeyImage } from './reads/key-image.ts';
import { tickEnd } from '../../env/env.ts';

const READS_AT_ONCE = 128;
const SCAN_COUNT = 1_000;

/** A key in latin1, and what is wanted of it. */
export interface WantedKey {
  readonly database: number;
  readonly key: string;
  readonly part?: Part | undefined;
}

export interface SourceReadsDeps extends ChosenReadsDeps {
  readonly job: JobContext;
  readonly abilities: Abilities;
  /** Called before a read is repeated. It may reject to end the attempts. */
  onFailure(): Promise<void>;
}

/** Its methods reject with the last error if a read has failed for `repl-timeout`. */
export class SourceReads {
  private readonly deps: SourceReadsDeps;
  private readonly wholeRequest: Uint8Array;

  constructor(deps: SourceReadsDeps) {
    this.deps = deps;
    this.wholeRequest = wireImageRequest.encode({ abilities: deps.abilities, mayBeLarge: false, part: undefined });
  }

  /** Calls `take` with the image of each key, in their order, and `flush` after each group of keys. */
  async eachImage<Key extends WantedKey>(
    keys: readonly Key[],
    take: (key: Key, image: KeyImage) => Promise<void> | undefined,
    flush: () => Promise<void>,
  ): Promise<void> {
    for (let at = 0; at < keys.length; at += READS_AT_ONCE) {
      const some = keys.slice(at, at + READS_AT_ONCE);
      const images = await this.retrying(() => this.read(some));
      for (const [i, key] of some.entries()) {
        let image = images[i] as KeyImage;
        if (image.form === imageForm.LARGE_PART) image = await this.retrying(() => this.readLarge(key, key.part));
        if (image.form === imageForm.LARGE_KEY) image = await this.retrying(() => this.readLarge(key, undefined));
        const busy = take(key, image);
        if (busy !== undefined) await busy;
        if (image !== images[i]) await flush();
      }
      await flush();
      await this.deps.job.rest();
    }
  }

  /** Yields each key that exists all the while exactly once, since Redis exits if an RDB file has a key twice. */
  async *keys(database: number): AsyncGenerator<WantedKey[]> {
    let [cursor, passed] = [0, ''];
    do {
      const options = { prefix: '', cursor, count: SCAN_COUNT };
      const { next, keys } = await this.retrying(() => scanPrefix(this.deps, this.clientIn(database), options));
      const before = passed;
      const fresh: WantedKey[] = [];
      for (const bytes of keys) {
        // SCAN goes by slot and then by key, but begins a slot again if its cursor has been forgotten.
        const key = latin1(bytes);
        const place = String.fromCharCode(slotOf(bytes, 0, bytes.length)) + key;
        if (place > before) fresh.push({ database, key });
        if (place > passed) passed = place;
      }
      yield fresh;
      await this.deps.job.rest();
      cursor = next;
    } while (cursor !== 0);
  }

  /** Returns the payload of FUNCTION DUMP. */
  functions(): Promise<Uint8Array> {
    const words = Args.ofList(['function', 'dump']);
    return this.retrying(async () => copyOf(bulkOf(await this.deps.runner().run(this.clientIn(0), words))));
  }

  flushMarkers(rows: readonly RowName[]): Promise<DatabaseMark[][]> {
    const reads = new ChosenReads(this.deps);
    return this.retrying(() => Promise.all(rows.map((row) => reads.flushMarkers(row))));
  }

  async retrying<T>(attempt: () => Promise<T>): Promise<T> {
    const { server, job } = this.deps;
    let untilMs: number | undefined;
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        const nowMs = monotonicMs(server.env.clock);
        if (untilMs === undefined)
          server.env.log.debug('a read for a follower has failed', { reason: messageOf(error) });
        untilMs ??= nowMs + server.config.get('repl-timeout') * 1000;
        if (!isCommandFailure(error) || nowMs > untilMs) throw error;
      }
      await this.deps.onFailure();
      await job.sleep(retryMs.CATCH_UP);
    }
  }

  private read(keys: readonly WantedKey[]): Promise<KeyImage[]> {
    const { abilities } = this.deps;
    const clients: Client[] = [];
    return Promise.all(
      keys.map(async ({ database, key, part }) => {
        const request = part ? wireImageRequest.encode({ abilities, mayBeLarge: false, part }) : this.wholeRequest;
        const words = Args.ofList([FOLLOWER_READ, bytesOf(key), request]);
        const client = (clients[database] ??= this.clientIn(database));
        return wireKeyImage.decode(bulkOf(await runAtQuorum(this.deps, client, words)));
      }),
    );
  }

  private async readLarge({ database, key }: WantedKey, part: Part | undefined): Promise<KeyImage> {
    const request = wireImageRequest.encode({ abilities: this.deps.abilities, mayBeLarge: true, part });
    const words = Args.ofList([FOLLOWER_READ, bytesOf(key), request]);
    const { rows, config } = this.deps.server;
    const client = this.clientIn(database, true);
    const reply = await (rows?.isShared === true
      ? rows.readLong(client, words, config.get('repl-timeout') * 1000)
      : this.deps.runner().run(client, words));
    return wireKeyImage.decode(await this.bytesIn(reply));
  }

  private async bytesIn(reply: Reply): Promise<Uint8Array> {
    if (!(reply instanceof StreamedBulk)) return bulkOf(reply);
    try {
      const bytes = Buffer.allocUnsafe(reply.length);
      while (reply.left > 0) {
        const at = reply.length - reply.left;
        await fill(reply, bytes.subarray(at, at + CHUNK_BYTES));
        await Promise.all([this.deps.job.rest(), tickEnd(this.deps.server.env.timers)]);
      }
      return bytes;
    } finally {
      reply.close();
    }
  }

  /** A client gathers the state of a session, so each serves only a few reads. */
  private clientIn(database: number, takesStreams = false): Client {
    const connection = takesStreams ? { ...NO_CONNECTION, takesStreams } : NO_CONNECTION;
    const client = new Client({ server: this.deps.server, id: 0, connection, nowMs: 0, authenticated: true });
    client.database = database;
    client.noTouch = client.isInspecting = true;
    client.cluster.choose(QUORUM);
    return client;
  }
}

async function fill(stream: StreamedBulk, buffer: Uint8Array): Promise<void> {
  try {
    await stream.fill(buffer);
  } catch (error) {
    throw new CommandError(`TRYAGAIN a large key could not be read to its end: ${String(error)}`);
  }
}
