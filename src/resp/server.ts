/**
 * Accepts connections, keeps their sessions, and decides when output is sent.
 *
 * In one tick of the event loop the commands of all readable sockets run, and their replies collect in the sessions;
 * then follow, once, `beforeReplies` (the WAL group) and one write per session. Sessions with output that is not
 * durable yet are tried again whenever the store reports progress.
 */

import { ErrorReply } from '../commands/reply.ts';
import {
  type Connection,
  type ConnectionEvents,
  type Env,
  type Listener,
  type ListenOptions,
  monotonicMs,
} from '../env/env.ts';
import { Admission, NO_PEERS, type Peers } from './admission.ts';
import { BufferPool } from './buffer-pool.ts';
import { type ClientConnection, ClientTraffic, type PortKind } from '../dispatch/client-connection.ts';
import type { CommandPort, Release } from './command-port.ts';
import {
  HELD_INPUT_MAX_BYTES,
  OUTPUT_CROWDED_HIGH_WATER_BYTES,
  OUTPUT_HIGH_WATER_BYTES,
  OUTPUT_TOTAL_HIGH_WATER_BYTES,
  OUTPUT_TOTAL_MEMORY_FACTOR,
  POOL_MAX_BYTES,
  READ_AHEAD_MAX_BYTES,
  SWEEP_INTERVAL_MS,
  type SessionLimits,
} from './limits.ts';
import { Session } from './session.ts';
import type { SessionHost, AnySession } from './session-host.ts';

/** The maximum number of refused connections that are being sent their error at one time. */
const MAX_REFUSED = 64;

/** The same for those that have ended, and which `maxclients` no longer counts. */
const MAX_LINGERING = 64;

export interface ServerOptions<Client> {
  /** Where the traffic is counted. */
  readonly stats?: ClientTraffic;
  readonly env: Pick<Env, 'network' | 'ioThreads' | 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly port: CommandPort<Client>;
  readonly release: Release;
  readonly limits: SessionLimits;
  readonly peers?: Peers;
}

export class RespServer<Client> implements SessionHost {
  readonly stats: ClientTraffic;
  readonly pool: BufferPool;
  readonly admission: Admission;
  readonly limits: SessionLimits;
  nowSeconds = 0;
  private readonly env: ServerOptions<Client>['env'];
  private readonly port: CommandPort<Client>;
  private readonly release: Release;
  private readonly sessions = new Set<AnySession>();
  /** Sessions of connections that were refused and are not gone yet. */
  private readonly refused = new Set<AnySession>();
  /** Oldest first. */
  private readonly lingering = new Set<AnySession>();
  private readonly listeners: Listener[] = [];
  /** Sessions with output since the end of the last tick. */
  private listed: AnySession[] = [];
  /** Sessions whose output waits for durability. */
  private waiting: AnySession[] = [];
  private sealedBytes = 0;
  private allEnded: (() => void) | undefined;
  private readonly stops: (() => void)[] = [];
  private readonly onTickEnd = (): void => this.endTick();

  constructor(options: ServerOptions<Client>) {
    this.env = options.env;
    this.port = options.port;
    this.release = options.release;
    this.limits = options.limits;
    this.pool = new BufferPool(Math.min(POOL_MAX_BYTES, this.limits.memoryBytes / 3));
    const { clock, timers } = this.env;
    this.admission = new Admission({ clock, timers, peers: options.peers ?? NO_PEERS, onQueueServed: this.onTickEnd });
    this.stats = options.stats ?? new ClientTraffic();
    this.stats.admission = this.admission;
    const sweep = this.env.jobs.every({ name: 'idle-clients', intervalMs: SWEEP_INTERVAL_MS }, () => this.sweep());
    this.stops.push(
      () => sweep.cancel(),
      this.release.onDurable(() => this.flushWaiting()),
    );
  }

  get sessionCount(): number {
    return this.sessions.size;
  }

  /** Unsent output of all sessions, in bytes. */
  get outputBytes(): number {
    return this.sealedBytes;
  }

  /** Port 0 takes any free port, which the listener reports. Rejects like `Network.listen`. */
  async listen(options: Omit<ListenOptions, 'onConnection'> & { readonly isShard?: boolean }): Promise<Listener> {
    const { isShard = false, ...where } = options;
    const portKind: PortKind = { isTls: where.tls !== undefined, isShard };
    const listener = await (this.env.ioThreads ?? this.env.network).listen({
      ...where,
      onConnection: (connection) => this.accept(connection, portKind),
    });
    this.listeners.push(listener);
    return listener;
  }

  /**
   * Stops accepting, lets running commands finish, sends their replies and closes the sessions. After `graceMs` the
   * remaining ones are cut off.
   */
  async close(graceMs: number): Promise<void> {
    await Promise.all(this.listeners.map((listener) => listener.close()));
    for (const session of this.sessions) session.closeAfterReply();
    if (this.sessions.size > 0) {
      await new Promise<void>((resolve) => {
        this.allEnded = resolve;
        const cutOff = this.env.timers.after(graceMs, () => {
          for (const session of this.sessions) session.close();
        });
        this.stops.push(() => cutOff.cancel());
      });
    }
    if (this.env.ioThreads !== undefined) await this.env.ioThreads.flush();
    for (const stop of this.stops) stop();
  }

  nowMs(): number {
    return monotonicMs(this.env.clock);
  }

  heldInputBytes(): number {
    const { maxQueueWaitMs, memoryBytes } = this.limits;
    const shareBytes = maxQueueWaitMs === 0 ? 0 : memoryBytes / 2 / this.sessions.size;
    return Math.max(HELD_INPUT_MAX_BYTES, Math.min(READ_AHEAD_MAX_BYTES, shareBytes));
  }

  highWaterBytes(): number {
    const totalBytes = Math.min(OUTPUT_TOTAL_HIGH_WATER_BYTES, OUTPUT_TOTAL_MEMORY_FACTOR * this.limits.memoryBytes);
    return this.sealedBytes > totalBytes ? OUTPUT_CROWDED_HIGH_WATER_BYTES : OUTPUT_HIGH_WATER_BYTES;
  }

  outputGrew(bytes: number): void {
    this.sealedBytes += bytes;
  }

  hasOutput(session: AnySession): void {
    if (session.isListed) return;
    session.isListed = true;
    if (this.listed.push(session) === 1) this.env.timers.atTickEnd(this.onTickEnd);
  }

  closedByLimit(session: AnySession, reason: string): void {
    this.stats.closedByLimit++;
    this.env.log.warn('closed a client connection that exceeded a limit', {
      client: session.peer,
      reason,
      ...session.counters(),
    });
  }

  brokenProtocol(session: AnySession, error: string): void {
    this.stats.protocolErrors++;
    this.env.log.debug('protocol error', { client: session.peer, error });
  }

  brokenStream(session: AnySession, cause: string): void {
    this.env.log.warn('failed to read the rest of a large value that was being sent; disconnected the client', {
      client: session.peer,
      cause,
    });
  }

  lingers(session: AnySession): void {
    const { lingering } = this;
    if (lingering.add(session).size <= MAX_LINGERING) return;
    const oldest = lingering.values().next().value as AnySession;
    lingering.delete(oldest);
    oldest.close();
  }

  ended(session: AnySession): void {
    this.lingering.delete(session);
    this.sessions.delete(session);
    this.refused.delete(session);
    if (this.sessions.size === 0) this.allEnded?.();
  }

  private accept(connection: Connection, portKind: PortKind): ConnectionEvents {
    this.stats.connectionsReceived++;
    const session = new Session(connection, portKind, this.port, this);
    this.sessions.add(session);
    const client = this.port.open(session satisfies ClientConnection);
    if (client instanceof ErrorReply) {
      this.stats.connectionsRejected++;
      this.refuse(session, client);
    } else session.opened(client);
    return session;
  }

  /** Sends a refused client the reason, unless so many are being refused that they would use up file descriptors. */
  private refuse(session: Session<Client>, reason: ErrorReply): void {
    if (this.refused.size >= MAX_REFUSED) session.close();
    else {
      this.refused.add(session);
      session.refuse(reason);
    }
  }

  private endTick(): void {
    this.release.beforeReplies();
    const durableSequence = this.release.durableSequence();
    const { listed } = this;
    this.listed = [];
    for (const session of listed) {
      session.isListed = false;
      this.flushSession(session, durableSequence);
    }
  }

  private flushWaiting(): void {
    const durableSequence = this.release.durableSequence();
    const { waiting } = this;
    this.waiting = [];
    for (const session of waiting) {
      session.isWaiting = false;
      this.flushSession(session, durableSequence);
    }
  }

  private flushSession(session: AnySession, durableSequence: number): void {
    if (session.flush(durableSequence) || session.isWaiting) return;
    session.isWaiting = true;
    this.waiting.push(session);
  }

  private sweep(): void {
    this.nowSeconds += SWEEP_INTERVAL_MS / 1000;
    for (const session of this.sessions) session.sweep(this.nowSeconds);
  }
}
