/** Runs HAProxy with the file that the manual shows, changed only in its addresses. */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { ROOT } from '../check/steps.ts';
import { freePort } from '../support/free-port.ts';
import { scratch } from '../support/scratch.ts';
import { type ServerProcess, startProgram } from '../support/server-process.ts';
import { until } from '../support/until.ts';

export interface Backend {
  readonly host: string;
  readonly port: number;
  readonly metricsPort: number;
}

export class HaProxy {
  readonly process: ServerProcess;
  private readonly socket: string;

  static async start(backends: readonly Backend[]): Promise<HaProxy> {
    const directory = scratch();
    const socket = join(directory, 'admin.sock');
    const port = await freePort();
    const addresses = new Map([
      ['/run/haproxy/admin.sock', socket],
      ['127.0.0.1:6379', `127.0.0.1:${port}`],
    ]);
    for (const [i, node] of backends.entries())
      addresses.set(`10.0.0.${i + 1}:6379 port 9121`, `${node.host}:${node.port} port ${node.metricsPort}`);
    let config = readFileSync(`${ROOT}packaging/haproxy.cfg`, 'utf8');
    for (const [sample, own] of addresses) config = config.replace(sample, own);
    assert.doesNotMatch(config, /:6379| \/run\/haproxy/, 'every sample address is replaced');
    writeFileSync(join(directory, 'haproxy.cfg'), config);
    const proxy = new HaProxy(startProgram(['haproxy', '-db', '-f', 'haproxy.cfg'], { directory, port }), socket);
    await until(
      () => `HAProxy runs:\n${proxy.process.output}`,
      async () => (await proxy.ask('show info')) !== '',
    );
    return proxy;
  }

  private constructor(process: ServerProcess, socket: string) {
    this.process = process;
    this.socket = socket;
  }

  /** Returns the number of connections to the node, and whether it has passed its last health check. */
  async statusOf(node: number): Promise<{ connections: number; isReady: boolean }> {
    const rows = (await this.ask('show stat')).split('\n').map((line) => line.split(','));
    const row = rows.find(([, name]) => name === `node${node + 1}`);
    const field = (name: string): string | undefined => row?.[rows[0]?.indexOf(name) ?? -1];
    return { connections: Number(field('scur')), isReady: field('check_code') === '200' };
  }

  private ask(command: string): Promise<string> {
    return text(connect(this.socket).end(`${command}\n`));
  }
}
