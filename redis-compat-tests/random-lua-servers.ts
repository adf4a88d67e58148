/** The servers of random Lua programs: started again when one ends, since some programs end redis-server. */

import { startRedis } from '../test/support/redis-process.ts';
import { type ServerProcess, startKvorum } from '../test/support/server-process.ts';
import { OVERWRITTEN_LOANS } from '../test/support/overwritten-loans.ts';

export interface LuaServers {
  /** Two of redis-server: where they differ from one another, a program depends on what is no property of Redis. */
  readonly oracles: readonly [number, number];
  readonly subject: number;
  /** Ends the server at this port, whatever it does, and starts it anew. */
  restart(port: number): Promise<void>;
  stop(): Promise<void>;
}

interface KeptServer {
  readonly port: number;
  restart(): Promise<void>;
  stop(): Promise<void>;
}

/** Starts a server, and another at the same port whenever it ends. */
async function keptUp(start: (port?: number) => Promise<ServerProcess>): Promise<KeptServer> {
  let server = await start();
  const { port } = server;
  let isStopping = false;
  const watch = async (): Promise<void> => {
    for (;;) {
      await server.exited;
      if (isStopping) return;
      server = await start(port);
    }
  };
  const watching = watch();
  return {
    port,
    restart: async () => {
      await server.kill();
    },
    stop: async () => {
      isStopping = true;
      await server.stop();
      await watching;
    },
  };
}

/** `isSelf`: a third redis-server instead of Kvorum. */
export async function startLuaServers(isSelf = false): Promise<LuaServers> {
  const redis = (port?: number): Promise<ServerProcess> => startRedis({ ...(port && { port }) });
  const kvorum = (port?: number): Promise<ServerProcess> =>
    startKvorum({ environment: OVERWRITTEN_LOANS, ...(port && { port }), flags: ['--appendfsync', 'no'] });
  const started = await Promise.allSettled([redis, redis, isSelf ? redis : kvorum].map(keptUp));
  const servers = started.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
  const stop = async (): Promise<void> => {
    await Promise.all(servers.map((server) => server.stop()));
  };
  const failed = started.find((one) => one.status === 'rejected');
  if (failed !== undefined) {
    await stop();
    throw failed.reason;
  }
  const [one, two, subject] = servers.map(({ port }) => port) as [number, number, number];
  const restart = async (port: number): Promise<void> => servers.find((server) => server.port === port)?.restart();
  return { oracles: [one, two], subject, restart, stop };
}
