/** The listener of the web console on `console-port`. It uses the certificates of `tls-port`, if that is set. */

import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { formatHostPort } from '../config/cluster-options.ts';
import { readText } from '../config/config-file.ts';
import { PAGE_FILES, WebConsole, type WebConsoleOptions } from './web-console.ts';
import { type Disk, messageOf, type TlsServerIdentity } from '../env/env.ts';
import { listenHttp } from '../env/http-server.ts';
import { clientTls, followCertificates } from '../kernel/tls.ts';

export interface ConsoleListener {
  close(): Promise<void>;
}

/**
 * Returns undefined if the console is off or cannot be served. The latter is only a warning, because clients are served
 * all the same.
 */
export async function openConsole(node: Omit<WebConsoleOptions, 'files'>): Promise<ConsoleListener | undefined> {
  const { config, env } = node.server;
  const port = config.get('console-port');
  if (port === 0) return undefined;
  const host = config.get('console-bind');
  const readTls = (): TlsServerIdentity => clientTls(config, env.disk);
  try {
    const tls = config.get('tls-port') === 0 ? undefined : readTls();
    const webConsole = new WebConsole({ ...node, files: readPage(env.disk) });
    const listener = await listenHttp({ host, port, tls, respond: (request) => webConsole.respond(request) });
    const reloads = tls && followCertificates(node.server, tls, readTls, (fresh) => listener.renewTls?.(fresh));
    const page = `${tls === undefined ? 'http' : 'https'}://${formatHostPort({ host, port })}/`;
    env.log.info('serving the web console', { page });
    return {
      close: () => {
        reloads?.cancel();
        return listener.close();
      },
    };
  } catch (error) {
    env.log.warn('failed to serve the web console: check console-port and console-bind', { reason: messageOf(error) });
    return undefined;
  }
}

/** The files are read once, so that an upgrade of the package does not change the page of a running node. */
function readPage(disk: Disk): ReadonlyMap<string, string> {
  const directory = fileURLToPath(new URL('../../web', import.meta.url));
  if (!disk.exists(directory)) return new Map();
  return new Map([...PAGE_FILES.keys()].map((name) => [name, readText(disk, join(directory, name), 'the console')]));
}
