/** A simulated client that sees all that arrives, in either protocol, and can close its connection at any moment. */

import assert from 'node:assert/strict';
import { encode } from '../../../redis-compat-tests/harness/connection.ts';
import { type Tree, TreeDecoder } from '../../../redis-compat-tests/harness/tree.ts';
import type { Connection } from '../../../src/env/env.ts';
import { must } from '../../../src/util/assert.ts';
import type { Host } from './network.ts';
import { CLIENT_PORT, machineName } from './setting.ts';
import type { Stage } from './stage.ts';

const hosts = new WeakMap<Stage, Host>();

export class WireClient {
  /** Replies and pushed messages, in the order of their arrival. */
  readonly received: Tree[] = [];
  onTree: ((tree: Tree) => void) | undefined = undefined;
  /** Whether the server has closed its side. This side stays open until `end`. */
  isEnded = false;
  private connection: Connection | undefined = undefined;

  static async open(stage: Stage, node: number): Promise<WireClient> {
    const client = new WireClient();
    const decoder = new TreeDecoder();
    const onData = (bytes: Uint8Array, end: number): void => {
      for (const tree of decoder.feed(Buffer.from(bytes.subarray(0, end)))) {
        client.received.push(tree);
        client.onTree?.(tree);
      }
    };
    const onEnd = (): void => void (client.isEnded = true);
    const host = hosts.get(stage) ?? stage.network.addHost('wire-clients', false);
    hosts.set(stage, host);
    stage.network.of(host, stage.loop.life()).connect({
      host: machineName(node),
      port: CLIENT_PORT,
      onOpen(connection) {
        client.connection = connection;
        return { onData, onDrain() {}, onEnd, onClose: onEnd };
      },
      onFail: assert.ifError,
    });
    await stage.until(() => client.connection !== undefined, 'the client connects');
    return client;
  }

  /** Sends the commands in one piece. */
  send(commands: readonly (readonly string[])[]): void {
    must(this.connection, 'it is open').write(Buffer.concat(commands.map((words) => encode([...words]))));
  }

  /** Closes the sending side. The server cannot tell this from the end of the client's process. */
  end(): void {
    this.connection?.end();
  }
}
