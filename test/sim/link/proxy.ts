/** A TCP proxy between two centres. It carries only the connections that one of them opens to the other. */

import type { Connection, ConnectionEvents, Network, Timers } from '../../../src/env/env.ts';
import { copyOf } from '../../../src/util/bytes.ts';
import { CLIENT_PORT } from '../node/setting.ts';

/** One connection through the proxy. */
class Tunnel {
  upstream: Connection | undefined = undefined;
  /** What the caller has sent and the proxy has not passed on. */
  readonly buffered: Uint8Array[] = [];
  isHeld = false;
  isCallerGone = false;
  readonly caller: Connection;

  constructor(caller: Connection) {
    this.caller = caller;
  }

  flush(): void {
    if (this.upstream === undefined || this.isHeld) return;
    for (const bytes of this.buffered.splice(0)) this.upstream.write(bytes);
    if (this.isCallerGone) this.upstream.end();
  }

  destroy(): void {
    this.caller.destroy();
    this.upstream?.destroy();
  }
}

export class Proxy {
  private readonly network: Network;
  private readonly timers: Timers;
  private readonly targets: readonly string[];
  private readonly tunnels = new Set<Tunnel>();
  private turn = 0;
  private isCut = false;

  /** Each connection goes to the next of `targets`, as with a load balancer. */
  constructor(options: { network: Network; timers: Timers; port: number; targets: readonly string[] }) {
    this.network = options.network;
    this.timers = options.timers;
    this.targets = options.targets;
    void this.network.listen({ host: '', port: options.port, backlog: 0, onConnection: (from) => this.accept(from) });
  }

  /** Closes its connections, and new ones too, until `cut(false)`. */
  cut(isCut: boolean): void {
    this.isCut = isCut;
    if (isCut) for (const tunnel of this.tunnels) if (!tunnel.isHeld) tunnel.destroy();
  }

  /** Delays what the present connections send from now on, even after their callers have given up. New ones work. */
  hold(ms: number): void {
    for (const tunnel of this.tunnels) {
      tunnel.isHeld = true;
      this.timers.after(ms, () => {
        tunnel.isHeld = false;
        tunnel.flush();
      });
    }
  }

  private accept(caller: Connection): ConnectionEvents {
    const tunnel = new Tunnel(caller);
    if (this.isCut) this.timers.atTickEnd(() => caller.destroy());
    else this.connect(tunnel);
    return {
      onData: (bytes, end) => {
        tunnel.buffered.push(copyOf(bytes.subarray(0, end)));
        tunnel.flush();
      },
      onDrain: () => {},
      onClose: () => {
        tunnel.isCallerGone = true;
        this.tunnels.delete(tunnel);
        tunnel.flush();
      },
    };
  }

  private connect(tunnel: Tunnel): void {
    this.tunnels.add(tunnel);
    this.network.connect({
      host: this.targets[this.turn++ % this.targets.length] as string,
      port: CLIENT_PORT,
      onFail: () => tunnel.destroy(),
      onOpen: (upstream) => {
        tunnel.upstream = upstream;
        this.timers.atTickEnd(() => tunnel.flush());
        return {
          onData: (bytes, end) => {
            if (!tunnel.isCallerGone) tunnel.caller.write(copyOf(bytes.subarray(0, end)));
          },
          onDrain: () => {},
          onClose: () => {
            tunnel.upstream = undefined;
            tunnel.caller.destroy();
          },
        };
      },
    });
  }
}
