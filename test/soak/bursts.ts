/** Makes some slots with tombstones so busy that their replicas are never equal, which the purge must cope with. */

import { times } from '../bench/patterns/pattern.ts';
import type { Application } from './application.ts';
import { type Client, unavailable } from './client.ts';

const LENGTH_MS = 3_000;
const WRITERS = 2;
const TAGS = times(6, (i) => `{busy${i}}`);

export class Bursts {
  private readonly writers: readonly Client[];

  constructor(application: Application) {
    this.writers = times(WRITERS, () => application.newClient());
  }

  /** Writes at full speed, which leaves no core of a small machine idle. */
  async send(client: Client): Promise<void> {
    await client.pipeline(TAGS.map((tag) => ['SET', tag + Date.now(), 1, 'PX', 500])).catch(unavailable);
    const untilMs = performance.now() + LENGTH_MS;
    const write = async (writer: Client, me: number): Promise<void> => {
      writer.recycle();
      // At this level, the writes follow one another faster than they reach the other replicas.
      while (performance.now() < untilMs)
        await writer.pipeline(TAGS.map((tag) => ['KV.WITH', 'one', 'SET', tag + me, 1]));
    };
    await Promise.all(this.writers.map((writer, me) => write(writer, me).catch(unavailable)));
  }
}
