/** What the command lines of import, export, compare and cutover share: a source server, and which keys are meant. */

import { isPort } from './address.ts';
import { LineMistake, type LoginSources, loginOf, serverNamed, type ServerValues, wantsTls } from './command-line.ts';
import type { RowFilter } from '../migration/file-import.ts';
import type { ServerAddress } from '../migration/remote-server.ts';

/** For a command with two servers: what differs for the source. */
export const sourceFlags = {
  'source-user': { type: 'string' },
  'source-pass': { type: 'string' },
  'source-plain': { type: 'boolean' },
  'source-tls': { type: 'boolean' },
  'source-cacert': { type: 'string' },
  'source-cert': { type: 'string' },
  'source-key': { type: 'string' },
  'source-sni': { type: 'string' },
} as const;

export const sourceHelp = `The login and TLS options apply to both servers, unless you give these:
--source-user NAME, --source-pass WORD     another login for the source
--source-tls, --source-cacert, --source-cert, --source-key, --source-sni     other TLS options for the source
--source-plain  connects to the source without TLS`;

export const filterFlags = {
  db: { type: 'string', multiple: true },
  match: { type: 'string' },
} as const;

type SourceValues = { readonly [Name in keyof typeof sourceFlags]?: string | boolean | undefined };

/** How to reach the source: like the target, unless one of `sourceFlags` says otherwise. Throws `LineMistake`. */
export function sourceValues(values: ServerValues & SourceValues): ServerValues {
  const login = { user: values['source-user'] ?? values.user, pass: values['source-pass'] ?? values.pass };
  const own = {
    tls: values['source-tls'],
    cacert: values['source-cacert'],
    cert: values['source-cert'],
    key: values['source-key'],
    sni: values['source-sni'],
  };
  if (values['source-plain'] !== true) return { ...(wantsTls(own) ? own : values), ...login };
  if (wantsTls(own)) throw new LineMistake('--source-plain cannot be combined with TLS options for the source');
  return login;
}

/** Returns the operands SOURCE and TARGET, of which `--server` may name the second. Throws `LineMistake`. */
export function sourceAndTarget(values: ServerValues, [source, operand, ...more]: readonly string[]): [string, string] {
  const target = serverNamed(values, 'TARGET', operand);
  if (source === undefined || target === undefined || more.length > 0) {
    throw new LineMistake('specify two servers: SOURCE TARGET');
  }
  return [source, target];
}

const DEFAULT_PORT = 6379;

/** `host`, `host:port`, `[::1]:port` or `:port`. Throws `LineMistake`. */
export function serverAt(text: string, values: ServerValues, sources: LoginSources): ServerAddress {
  const match = /^(?:\[([^\]]+)\]|([^:]*))(?::(\d+))?$/.exec(text);
  const port = Number(match?.[3] ?? DEFAULT_PORT);
  if (match === null || !isPort(port)) throw new LineMistake(`${text} is not an address: use host:port`);
  const { tls, ...login } = loginOf(values, sources);
  return {
    host: match[1] ?? (match[2] === '' || match[2] === undefined ? '127.0.0.1' : match[2]),
    port,
    ...login,
    ...(tls === undefined ? {} : { tls }),
  };
}

/** Throws `LineMistake`. */
export function filterOf({ db, match }: { readonly db?: string[]; readonly match?: string }): RowFilter | undefined {
  if (db === undefined && match === undefined) return undefined;
  const databases = db
    ?.flatMap((list) => list.split(','))
    .map((text) => {
      if (!/^\d+$/.test(text)) throw new LineMistake(`--db ${text}: databases are given by number`);
      return Number(text);
    });
  return {
    databases: databases === undefined ? undefined : new Set(databases),
    match: match === undefined ? undefined : Buffer.from(match),
  };
}
