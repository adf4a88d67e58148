/** The servers that the tour visits, and a short way to state their replies. */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { splitWords } from '../../src/config/config-file.ts';
import { must } from '../../src/util/assert.ts';
import { type ClusterProcess, startNodes } from '../support/cluster-process.ts';
import { freePort } from '../support/free-port.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError, RespNullArray, RespSimple, type RespValue } from '../support/resp-decoder.ts';
import { scratch } from '../support/scratch.ts';
import type { Address } from '../support/server-process.ts';
import { trusted } from '../support/tls-identity.ts';
import { eventually } from '../support/until.ts';

/** The stops of the tour, by the name of their feature. */
export type Stops = Readonly<Record<string, (tour: Tour) => Promise<void>>>;

/** The test certificate names no host. */
export const CLIENT_TLS = { ...trusted, checkServerIdentity: () => undefined };

type Ports = Readonly<Record<'tls' | 'metrics' | 'console' | 'sentinel', number>>;

export class Tour {
  readonly cluster: ClusterProcess;
  /** The other ports of the first node. */
  readonly ports: Ports;
  /** The names of the commands that `play` has sent, in lower case. */
  readonly sent = new Set<string>();
  private readonly clients: RawClient[] = [];
  private connections = 0;

  private constructor(cluster: ClusterProcess, ports: Ports) {
    this.cluster = cluster;
    this.ports = ports;
  }

  static async start(nodes: number): Promise<Tour> {
    const ports = {
      tls: await freePort(),
      metrics: await freePort(),
      console: await freePort(),
      sentinel: await freePort(),
    };
    const ofFirst = Object.entries(ports).flatMap(([name, port]) => [`--${name}-port`, String(port)]);
    const directory = scratch();
    for (const [name, text] of Object.entries({ cert: trusted.cert, key: trusted.key, 'ca-cert': trusted.ca })) {
      writeFileSync(join(directory, name), text);
      ofFirst.push(`--tls-${name}-file`, join(directory, name));
    }
    const flags = '--data-centre east --link-secret shared --request-timeout 30000'.split(' ');
    return new Tour(await startNodes({ nodes, flags, each: (i) => ({ flags: i === 0 ? ofFirst : [] }) }), ports);
  }

  get isCluster(): boolean {
    return this.cluster.nodes.length > 1;
  }

  /** By default, each connection goes to the next running node. */
  async connect(at?: Pick<Address, 'port'>): Promise<RawClient> {
    const running = this.cluster.nodes.filter((node) => node.running);
    const client = await RawClient.connect(at ?? must(running[this.connections++ % running.length], 'a node runs'));
    this.clients.push(client);
    return client;
  }

  /**
   * Sends lines of the form `COMMAND => REPLY`, where `…` in a reply stands for any text, and returns the last reply.
   * Without a client, each line goes to another node than the line before.
   */
  async play(script: string, client?: RawClient): Promise<RespValue> {
    let reply: RespValue = null;
    for (const line of script.trim().split(/\n\s*/)) {
      const [command = '', expected = ''] = line.split(' => ');
      const words = must(splitWords(command), 'the quotes are balanced');
      this.sent.add(String(words[0]).toLowerCase());
      const connection = client ?? (await this.connect());
      reply = await connection.call(...words);
      if (client === undefined) await connection.close();
      const pattern = expected.replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&').replaceAll('…', '.*');
      const isExpected =
        reply instanceof RespError === expected.startsWith('-') && new RegExp(`^${pattern}$`, 's').test(shown(reply));
      assert.ok(isExpected, `${line}, but the reply is ${shown(reply)}`);
    }
    return reply;
  }

  /** Repeats a script until the replies are as stated. */
  async soon(script: string, client?: RawClient): Promise<void> {
    await eventually(() => this.play(script, client), 45_000);
  }

  async configure(settings: string): Promise<void> {
    for (const node of this.cluster.nodes) await this.play(`CONFIG SET ${settings} => OK`, await this.connect(node));
  }

  async disconnect(): Promise<void> {
    await Promise.all(this.clients.splice(0).map((client) => client.close()));
  }
}

/** Returns a reply of RESP2 as text. */
export function shown(reply: RespValue): string {
  if (reply === null || reply instanceof RespNullArray) return 'nil';
  if (reply instanceof RespError) return `-${reply.message}`;
  if (reply instanceof RespSimple) return reply.text;
  return Array.isArray(reply) ? `[${reply.map(shown).join(' ')}]` : String(reply);
}
