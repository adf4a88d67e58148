/** What the program does around the start of a node: the limit of clients and the first log lines. */

import { hostIn } from '../config/cluster-options.ts';
import { resolve } from 'node:path';
import type { Config } from '../config/config.ts';
import { OptionError } from '../config/option.ts';
import type { Log } from '../env/env.ts';
import { whyNoKoffi } from '../env/linux.ts';
import { localHostOf } from '../kernel/cluster-config.ts';
import type { Node } from '../node/node.ts';

/** Files that a node needs for itself: tables, log, other nodes. */
const OWN_FILES = 256;

/** Lowers `maxclients` to what the operating system allows, as Redis does: clients must not take the files that the data needs. */
export async function boundClients(config: Config, fileLimit: number, log: Log): Promise<void> {
  const most = Math.max(fileLimit - OWN_FILES, Math.floor(fileLimit / 2));
  const wanted = config.get('maxclients');
  if (wanted > most) {
    await config.set([['maxclients', String(most)]]);
    log.warn('lowered maxclients to fit the limit on open files: raise ulimit -n', {
      wanted,
      most,
      fileLimit,
    });
  }
  config.onChange('maxclients', (clients) => {
    if (clients <= most) return;
    throw new OptionError(
      `The operating system is not able to handle the specified number of clients, try with ${most}`,
    );
  });
}

/** Logs what runs, where its data is and how to reach it. */
export function announce(log: Log, node: Node, config: Config, version: string): void {
  const { server } = node;
  log.info(`Kvorum ${version}: a Redis server whose data lives on disk`, {
    port: server.port,
    bind: node.addresses,
    dir: resolve(config.get('dir')),
    process: server.machine.processId,
    config: config.path ?? 'none',
    appendfsync: config.get('appendfsync'),
    keys: countRows(node),
  });
  warnOfNoKoffi(log);
  const [address] = node.addresses;
  if (address === undefined) {
    log.info('port is 0: not listening for clients');
    return;
  }
  const isMember = node.whenMember(() => {
    if (address.startsWith('/')) log.info(`ready: redis-cli -s ${address}${passwordFlag(config)}`);
    else announceReady(log, config, hostIn(address), server.port);
  });
  if (!isMember) log.info('this node refuses keys until it has joined its cluster');
}

/** Like `announce`, for the supervisor of shards. */
export function announceShards(log: Log, config: Config, { version, count }: { version: string; count: number }): void {
  const port = config.get('port') || config.get('tls-port');
  log.info(`Kvorum ${version}: a Redis server whose data lives on disk`, {
    port,
    bind: config.get('bind'),
    dir: resolve(config.get('dir')),
    process: process.pid,
    config: config.path ?? 'none',
    appendfsync: config.get('appendfsync'),
    shards: count,
  });
  warnOfNoKoffi(log);
  announceReady(log, config, localHostOf(config), port);
}

function warnOfNoKoffi(log: Log): void {
  const reason = whyNoKoffi();
  if (reason === undefined) return;
  log.warn('the optional native module koffi did not load; reads that miss the block cache will be slower', { reason });
}

function passwordFlag(config: Config): string {
  return config.get('requirepass') === '' ? '' : ' -a <requirepass>';
}

function announceReady(log: Log, config: Config, host: string, port: number): void {
  const isLocal = host === '127.0.0.1' || host === '0.0.0.0' || host === '::' || host === '::1';
  const tls = config.get('port') === 0 ? ' --tls --cacert <authority>' : '';
  log.info(`ready: redis-cli${tls}${isLocal ? '' : ` -h ${host}`} -p ${port}${passwordFlag(config)}`);
}

function countRows({ server }: Node): number {
  let rows = 0;
  for (let database = 0; database < server.config.get('databases'); database++) {
    rows += server.keyspace.size(server.keyspace.physicalDatabase(database));
  }
  return rows;
}
