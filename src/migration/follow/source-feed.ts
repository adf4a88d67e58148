/** Receives from one master, and reconnects when the link is lost. It applies nothing. */

import { Lifetime } from '../../background/lifetime.ts';
import { retryMs } from '../../background/retry.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import { messageOf } from '../../env/env.ts';
import type { ServerAddress } from '../remote-server.ts';
import { type FollowDeps, NoReplication, Wakeup, watchSilence } from './follow-deps.ts';
import { type AppliedPlace, ReceivedStream } from './received-stream.ts';
import type { Endpoint } from './source-connections.ts';
import { type SourceEvents, SourceConnection, type StreamPlace } from './source-connection.ts';

const ACKNOWLEDGE_MS = 1_000;

export interface FeedOptions {
  readonly deps: FollowDeps;
  readonly address: ServerAddress;
  /** Begins the names of its files. */
  readonly name: string;
  /** Where an earlier run stopped. */
  readonly place: AppliedPlace | undefined;
  /** Called when there is something new to apply, or the state has changed. */
  changed(): void;
}

export class SourceFeed {
  address: ServerAddress;
  /** Replaced by each full synchronization; undefined before the first one. */
  stream: ReceivedStream | undefined = undefined;
  connection: SourceConnection | undefined = undefined;
  isLinked = false;
  /** Why the link is down; undefined while it is up, and before the first attempt has failed. */
  failure: string | undefined = undefined;
  /** Set if the master refuses to be replicated. The feed has ended then. */
  refusal: NoReplication | undefined = undefined;
  /** When the last byte arrived, on the monotonic clock. */
  lastReadMs: number;
  private readonly options: FeedOptions;
  private readonly retry = new Wakeup();
  private streams = 0;
  private readonly life = new Lifetime();

  constructor(options: FeedOptions) {
    const { deps, address, place } = options;
    this.options = options;
    this.address = address;
    this.lastReadMs = deps.nowMs();
    if (place !== undefined) this.newStream(place).loaded(place.database);
    void this.run();
  }

  /** Forgets what was received, and asks for a full synchronization. */
  reset(): void {
    this.stream?.close();
    this.stream = undefined;
    this.reconnect();
  }

  /** Continues at another server, which has taken the place of this master. */
  moveTo({ host, port }: Endpoint): void {
    this.address = { ...this.address, host, port };
    this.reconnect();
  }

  acknowledge(): void {
    const { stream } = this;
    this.connection?.acknowledge(stream?.isLoaded === true ? stream.applied : 0);
  }

  /** Stops receiving. What was received can still be applied. */
  stop(): void {
    this.life.end();
    this.reconnect();
  }

  close(): void {
    this.stop();
    this.stream?.close();
  }

  private reconnect(): void {
    const { connection } = this;
    this.connection = undefined;
    this.isLinked = false;
    connection?.close();
    this.retry.wake();
  }

  private async run(): Promise<void> {
    const { timers } = this.options.deps.server.env;
    for (let attempt = 0; !this.life.isOver; attempt++) {
      await this.receive(attempt % 2 === 1);
      this.options.changed();
      if (this.refusal !== undefined) return;
      const timer = timers.after(retryMs.OUTAGE, this.retry.wake);
      await this.retry.wait();
      timer.cancel();
    }
  }

  /** Runs one link until it ends. */
  private async receive(takesDiskless: boolean): Promise<void> {
    const { address, stream } = this;
    const { deps } = this.options;
    const { log, network, jobs } = deps.server.env;
    const source = formatHostPort(address);
    const silence = watchSilence(deps, (seconds) =>
      connection.close(`${source} has sent nothing for ${seconds} seconds`),
    );
    const events = this.events(() => silence.heard());
    const connection = new SourceConnection({
      network,
      address,
      listeningPort: deps.server.port,
      takesDiskless,
      events,
    });
    this.connection = connection;
    const beat = jobs.every({ name: 'source-ack', intervalMs: ACKNOWLEDGE_MS }, () => this.acknowledge());
    try {
      const canResume = stream !== undefined && (stream.isLoaded || stream.fileBytes !== undefined);
      await connection.open(canResume ? { id: stream.id, offset: stream.received } : undefined);
      if (this.connection !== connection) return;
      if (this.failure !== undefined) log.info('the link to the source is up again', { event: 'link', source });
      this.isLinked = true;
      this.failure = undefined;
      await connection.ended;
    } catch (error) {
      if (this.connection !== connection) return;
      this.isLinked = false;
      const reason = messageOf(error);
      if (error instanceof NoReplication) this.refusal = error;
      else if (reason !== this.failure)
        log.warn('the link to the source is down; reconnecting', { event: 'link', source, reason });
      this.failure = reason;
    } finally {
      beat.cancel();
      silence.cancel();
      connection.close();
    }
  }

  private newStream(place: StreamPlace): ReceivedStream {
    const { deps, name } = this.options;
    this.stream?.close();
    this.stream = new ReceivedStream(deps.server.env.disk, deps.directory, `${name}-${++this.streams}`, place);
    return this.stream;
  }

  private events(heard: () => void): SourceEvents {
    const { options } = this;
    const { deps } = options;
    return {
      heard: () => {
        heard();
        this.lastReadMs = deps.nowMs();
      },
      begins: (place) => {
        const source = formatHostPort(this.address);
        deps.server.env.log.info('a full synchronization begins', { event: 'link', source, offset: place.offset });
        const file = this.newStream(place).createFile();
        options.changed();
        return file;
      },
      received: (bytes) => {
        if (this.stream !== undefined) this.stream.fileBytes = bytes;
        options.changed();
      },
      continues: (id) => {
        if (id !== undefined && this.stream !== undefined) this.stream.id = id;
      },
      stream: (bytes) => {
        this.stream?.append(bytes);
        options.changed();
      },
    };
  }
}

/** Whether the server accepts PSYNC now. */
export async function acceptsPsync(deps: FollowDeps, address: ServerAddress): Promise<boolean> {
  const silence = watchSilence(deps, () => connection.close());
  const connection = new SourceConnection({
    network: deps.server.env.network,
    address,
    listeningPort: deps.server.port,
    takesDiskless: true,
    events: undefined,
  });
  try {
    await connection.open(undefined);
    return true;
  } catch {
    return false;
  } finally {
    silence.cancel();
    connection.close();
  }
}
