/** One address for an application, as a load balancer or a DNS name gives it, which can be pointed at another server. */

import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';

export class Switchboard {
  private readonly server: Server;
  private readonly sockets = new Set<Socket>();
  private targetPorts: readonly number[];
  private accepted = 0;
  /** Set while requests are held back. */
  private held: (() => void)[] | undefined = undefined;

  private constructor(targetPorts: readonly number[]) {
    this.targetPorts = targetPorts;
    this.server = createServer({ noDelay: true }, (client) => this.accept(client));
  }

  static async open(targetPorts: readonly number[]): Promise<Switchboard> {
    const board = new Switchboard(targetPorts);
    await once(board.server.listen(0, '127.0.0.1'), 'listening');
    return board;
  }

  get port(): number {
    return (this.server.address() as AddressInfo).port;
  }

  /** Closes all connections. New ones take turns among these ports. */
  pointAt(targetPorts: readonly number[]): void {
    this.targetPorts = targetPorts;
    for (const socket of this.sockets) socket.destroy();
  }

  /** Holds back requests until `release`. Replies still arrive. */
  hold(): void {
    this.held ??= [];
  }

  release(): void {
    const { held = [] } = this;
    this.held = undefined;
    for (const send of held) send();
  }

  close(): void {
    this.pointAt([]);
    this.server.close();
  }

  private accept(client: Socket): void {
    const port = this.targetPorts[this.accepted++ % this.targetPorts.length] as number;
    const upstream = connect({ host: '127.0.0.1', port, noDelay: true });
    const pair = [client, upstream];
    for (const socket of pair) {
      this.sockets.add(socket);
      socket.on('error', () => undefined);
      socket.on('close', () => {
        this.sockets.delete(socket);
        for (const each of pair) each.destroy();
      });
    }
    upstream.pipe(client);
    client.on('data', (bytes: Buffer) => {
      const send = (): void => void upstream.write(bytes);
      if (this.held === undefined) send();
      else this.held.push(send);
    });
  }
}
