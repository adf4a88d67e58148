/**
 * The listeners for clients: `port` and `tls-port` on each address of `bind`, and `unixsocket`. They are reopened when
 * CONFIG SET changes these options.
 *
 * A cluster node also listens on its shard ports (dispatch/cluster/shard.ts). If one of those is in use, the node
 * logs a warning and sends Redis Cluster clients to its ordinary ports.
 *
 * The shards of one machine share all listeners except those on their shard ports, which they cannot do without.
 *
 * Invariant: except during a change, a port is open on all required addresses of `bind`, or on none (port 0).
 */

import { resolve } from 'node:path';
import { pushAll } from '../util/arrays.ts';
import { must } from '../util/assert.ts';
import { OptionError } from '../config/option.ts';
import { tlsOptionNames } from '../config/tls-options.ts';
import { hasShardPorts } from '../cluster/cluster-id.ts';
import type { MemberPorts } from '../cluster/member-ports.ts';
import { type Listener, type Log, type TlsServerIdentity, messageOf } from '../env/env.ts';
import { type ShardPorts, shardPortsOf, advertisedPorts } from '../kernel/cluster-config.ts';
import { listenOnAll } from '../kernel/binding.ts';
import { clientTls, followCertificates } from '../kernel/tls.ts';
import type { Client } from '../dispatch/client.ts';
import type { Server } from '../dispatch/server-state.ts';
import type { RespServer } from '../resp/server.ts';

/** A snapshot of the listening options, which allows a failed change to be undone. */
interface Places {
  readonly bind: readonly string[];
  readonly port: number;
  readonly keepAliveSeconds: number;
  readonly tlsPort: number;
  /** The certificates for `tlsPort`. */
  readonly tls: TlsServerIdentity | undefined;
}

/** Changing one of these options needs new listeners. Other TLS options are applied to the existing ones. */
const REOPENING = ['bind', 'port', 'tls-port', 'tcp-keepalive', 'tls-auth-clients'] as const;

const REFUSALS: Readonly<Record<(typeof REOPENING)[number], string>> = {
  bind: 'Failed to bind to specified addresses.',
  port: 'Unable to listen on this port. Check server logs.',
  'tls-port': 'Unable to listen on this port. Check server logs.',
  'tcp-keepalive': 'Unable to listen on this port. Check server logs.',
  'tls-auth-clients': 'Unable to update TLS configuration. Check server logs.',
};

export class ClientListeners {
  private readonly server: Server;
  private readonly front: RespServer<Client>;
  private readonly log: Log;
  /** Those on `port` come first. `address` is a host, or the path of a Unix socket. */
  private listeners: { readonly address: string; readonly listener: Listener }[] = [];
  private shardListeners: readonly Listener[] = [];
  /** The shard ports that are open, or that will be opened. 0 means none. */
  private shards: ShardPorts;
  /** Undefined until `open`. */
  private places: Places | undefined = undefined;
  /** A shard opens its client ports only when its supervisor says so. */
  private takesClients: boolean;
  private reloads: { cancel(): void } | undefined = undefined;

  constructor(options: { server: Server; front: RespServer<Client>; log: Log }) {
    const { server } = options;
    const { config } = server;
    this.server = server;
    this.front = options.front;
    this.log = options.log;
    this.shards = shardPortsOf(config);
    this.takesClients = !this.hasSiblings;
    for (const name of REOPENING) config.onChange(name, () => this.change(REFUSALS[name]));
    const renewed = tlsOptionNames.filter((name) => name !== 'tls-port' && name !== 'tls-auth-clients');
    for (const name of renewed) config.onChange(name, () => this.renewTls());
    config.onChange('tls-auto-reload-interval', () => this.followFiles());
  }

  get addresses(): readonly string[] {
    return this.listeners.map(({ address, listener }) => {
      if (address.startsWith('/')) return address;
      return `${address.includes(':') ? `[${address}]` : address}:${listener.port}`;
    });
  }

  /** Returns the client ports that this node advertises (see `advertisedPorts`). */
  portsIn(clusterId: string | undefined, mayGuess: (port: number) => boolean): MemberPorts {
    return advertisedPorts(this.server.config, this.shards, clusterId, mayGuess);
  }

  /** Opens all listeners. Rejects if a required address or a certificate is unavailable. */
  async open(): Promise<void> {
    const places = (this.places ??= this.readPlaces());
    try {
      if (this.takesClients) await this.openClientPorts(places);
      if (this.server.cluster !== undefined) await this.openShards(places);
    } catch (error) {
      await this.shut();
      throw error;
    }
    this.followFiles();
  }

  /** Opens the listeners that a shard shares with the others. Requires: `open` has succeeded. */
  openShared(): Promise<void> {
    this.takesClients = true;
    return this.openClientPorts(must(this.places, 'the shard ports are open'));
  }

  private async openClientPorts(places: Places): Promise<void> {
    const { config } = this.server;
    if (places.port !== 0) await this.listen(places, places.port);
    if (places.tls !== undefined) await this.listen(places, places.tlsPort, places.tls);
    this.server.port = this.listeners[0]?.listener.port ?? 0;
    const sentinelPort = config.get('sentinel-port');
    if (sentinelPort !== 0) await this.listen(places, sentinelPort);
    if (config.get('unixsocket') !== '') await this.listenOnFile(resolve(config.get('unixsocket')));
  }

  private get hasSiblings(): boolean {
    return this.server.machine.shard !== undefined;
  }

  private async openShards(places: Places): Promise<void> {
    const { config, env } = this.server;
    const { plain, tls } = shardPortsOf(config);
    const listeners: Listener[] = [];
    const open = async (port: number, tls?: TlsServerIdentity): Promise<number> => {
      const made: Listener[] = [];
      try {
        const at = { port, isShard: true, ...(tls === undefined ? {} : { tls }) };
        if (port !== 0) await this.listenAt(places, at, (_host, listener) => made.push(listener));
        pushAll(listeners, made);
        return port;
      } catch (error) {
        await Promise.all(made.map((listener) => listener.close()));
        const reason = messageOf(error);
        if (this.hasSiblings) throw new Error(`failed to open the shard port: ${reason}`, { cause: error });
        this.log.warn(
          'failed to open the shard port; Redis Cluster clients will use the ordinary port and count keys several times; ' +
            'see cluster-shard-port',
          { port, reason },
        );
        return 0;
      }
    };
    this.shards = {
      plain: await open(plain),
      tls: await open(tls, tls === 0 ? undefined : (places.tls ?? clientTls(config, env.disk))),
    };
    this.shardListeners = listeners;
    const clusterId = this.server.cluster?.topology?.clusterId;
    if (clusterId === undefined || hasShardPorts(clusterId) || this.portsIn(clusterId, () => true).shard !== 0) return;
    this.log.info(
      'this cluster was founded without shard ports; Redis Cluster clients will use the ordinary port and count keys ' +
        'several times until cluster-shard-port is set on every node',
    );
  }

  /** Stops reloading certificates. */
  close(): void {
    this.reloads?.cancel();
  }

  private readPlaces(): Places {
    const { config, env } = this.server;
    const tlsPort = config.get('tls-port');
    return {
      bind: config.get('bind'),
      port: config.get('port'),
      keepAliveSeconds: config.get('tcp-keepalive'),
      tlsPort,
      tls: tlsPort === 0 ? undefined : clientTls(config, env.disk),
    };
  }

  private listen(places: Places, port: number, tls?: TlsServerIdentity): Promise<void> {
    const at = { port, isShard: false, isShared: this.hasSiblings, ...(tls === undefined ? {} : { tls }) };
    return this.listenAt(places, at, (address, listener) => this.listeners.push({ address, listener }));
  }

  private async listenAt(
    { bind, keepAliveSeconds }: Places,
    at: { readonly port: number; readonly isShard: boolean; readonly tls?: TlsServerIdentity },
    opened: (host: string, listener: Listener) => void,
  ): Promise<void> {
    const backlog = this.server.config.get('tcp-backlog');
    await listenOnAll(bind, this.log, async (host) => {
      opened(host, await this.front.listen({ ...at, host, backlog, keepAliveSeconds }));
    });
  }

  private async listenOnFile(path: string): Promise<void> {
    const { config } = this.server;
    const file = { path, rights: config.get('unixsocketperm') };
    const backlog = config.get('tcp-backlog');
    const listener = await this.front.listen({ host: '', port: 0, backlog, file, isShared: this.hasSiblings });
    this.listeners.push({ address: path, listener });
  }

  private async shut(): Promise<void> {
    const all = [...this.listeners.map(({ listener }) => listener), ...this.shardListeners];
    this.listeners = [];
    this.shardListeners = [];
    this.server.port = 0;
    await Promise.all(all.map((listener) => listener.close()));
  }

  private async change(refusal: string): Promise<void> {
    const before = this.places;
    if (before === undefined) return;
    let wanted: Places;
    try {
      wanted = this.readPlaces();
    } catch (error) {
      this.log.warn('CONFIG SET failed to load the TLS settings; keeping the previous listeners', {
        error: String(error),
      });
      throw new OptionError(refusal);
    }
    if (JSON.stringify(wanted) === JSON.stringify(before)) return;
    await this.shut();
    this.places = wanted;
    try {
      await this.open();
    } catch (error) {
      const { bind, port, tlsPort } = wanted;
      this.log.warn('CONFIG SET failed to listen with the new settings; restoring the previous listeners', {
        bind,
        port,
        tlsPort,
        error: String(error),
      });
      this.places = before;
      await this.open();
      throw new OptionError(refusal);
    }
  }

  /** Applies the configured certificates and ciphers to new connections. */
  private renewTls(): void {
    const { config, env } = this.server;
    if (this.places?.tls === undefined) return;
    try {
      this.useTls(clientTls(config, env.disk));
    } catch (error) {
      this.log.warn('failed to load the new certificates; keeping the previous ones', { error: String(error) });
      throw new OptionError('Unable to update TLS configuration. Check server logs.');
    }
  }

  /** Throws if the certificates cannot be used. */
  private useTls(tls: TlsServerIdentity): void {
    if (this.places === undefined) return;
    for (const { listener } of this.listeners) listener.renewTls?.(tls);
    for (const listener of this.shardListeners) listener.renewTls?.(tls);
    this.places = { ...this.places, tls };
  }

  private followFiles(): void {
    this.reloads?.cancel();
    this.reloads = undefined;
    const { config, env } = this.server;
    if (this.places?.tls === undefined) return;
    const read = (): TlsServerIdentity => clientTls(config, env.disk);
    this.reloads = followCertificates(this.server, this.places.tls, read, (tls) => this.useTls(tls));
  }
}
