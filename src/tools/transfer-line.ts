/** What the command lines of the tools share: how to reach a server, and which keys are meant. */

import { parseArgs } from 'node:util';
import { type PemKind, readPem } from '../config/pem.ts';
import { type Disk, messageOf, type TlsIdentity } from '../env/env.ts';
import type { RowFilter } from '../transfer/file-import.ts';
import type { ServerAddress } from '../transfer/remote-server.ts';

/** An invalid command line. */
export class LineMistake extends Error {}

/** Named as in redis-cli. Each of them turns TLS on. */
export const tlsFlags = {
  tls: { type: 'boolean' },
  cacert: { type: 'string' },
  cert: { type: 'string' },
  key: { type: 'string' },
  sni: { type: 'string' },
} as const;

export const tlsHelp = `--tls           connects with TLS; each of the next four options implies it
--cacert FILE   the CA that signed the server's certificate; default: the public CAs
--cert FILE, --key FILE     a client certificate, if the server asks for one
--sni NAME      the server name to ask for; default: the host`;

/** Flags for the server; the password may also come from the environment. */
export const serverFlags = {
  user: { type: 'string' },
  pass: { type: 'string' },
  ...tlsFlags,
} as const;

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

export const sourceHelp = `--source-user NAME, --source-pass WORD     another login for the source
--source-tls, --source-cacert, --source-cert, --source-key, --source-sni     other TLS options for the source
--source-plain  connects to the source without TLS`;

export const filterFlags = {
  db: { type: 'string', multiple: true },
  match: { type: 'string' },
} as const;

export type ServerValues = { readonly [Name in keyof typeof serverFlags]?: string | boolean | undefined };

type SourceValues = { readonly [Name in keyof typeof sourceFlags]?: string | boolean | undefined };

/** Throws `LineMistake`. */
export function parseLine<Flags extends NonNullable<Parameters<typeof parseArgs>[0]>['options']>(
  args: readonly string[],
  options: Flags,
) {
  try {
    return parseArgs({ args: [...args], options, allowPositionals: true, strict: true });
  } catch (error) {
    throw new LineMistake(messageOf(error), { cause: error });
  }
}

/** Returns undefined if the flag is not given. Throws `LineMistake`. */
export function positiveInteger(flag: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  const number = Number(text);
  if (!Number.isInteger(number) || number <= 0) throw new LineMistake(`${flag} takes a number above 0`);
  return number;
}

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

const DEFAULT_PORT = 6379;
const MAX_PORT = 65_535;

/** `host`, `host:port`, `[::1]:port` or `:port`. Throws `LineMistake`. */
export function serverAt(
  text: string,
  values: ServerValues,
  { disk, password }: { readonly disk: Disk; readonly password: string | undefined },
): ServerAddress {
  const match = /^(?:\[([^\]]+)\]|([^:]*))(?::(\d+))?$/.exec(text);
  const port = Number(match?.[3] ?? DEFAULT_PORT);
  if (match === null || port < 1 || port > MAX_PORT) throw new LineMistake(`${text} is not an address: use host:port`);
  const tls = tlsOf(values, disk);
  return {
    host: match[1] ?? (match[2] === '' || match[2] === undefined ? '127.0.0.1' : match[2]),
    port,
    user: String(values.user ?? ''),
    password: String(values.pass ?? password ?? ''),
    ...(tls === undefined ? {} : { tls }),
  };
}

/** Whether one of the TLS flags is given. */
export function wantsTls({ tls, cacert, cert, key, sni }: ServerValues): boolean {
  return [tls, cacert, cert, key, sni].some((value) => value !== undefined);
}

/** The TLS flags as they are written after a command, each with a space before it. */
export function tlsOptionsText(values: ServerValues): string {
  const given = (['cacert', 'cert', 'key', 'sni'] as const).filter((name) => values[name] !== undefined);
  return wantsTls(values) ? ` --tls${given.map((name) => ` --${name} ${values[name]}`).join('')}` : '';
}

/** Returns undefined for a plain connection. Throws `LineMistake`. */
export function tlsOf(values: ServerValues, disk: Disk): TlsIdentity | undefined {
  if (!wantsTls(values)) return undefined;
  const { cacert, cert, key, sni } = values;
  if ((cert === undefined) !== (key === undefined)) throw new LineMistake('--cert and --key must be given together');
  const read = (path: string | boolean | undefined, flag: string, kind: PemKind): string => {
    if (path === undefined) return '';
    if (!disk.exists(String(path))) throw new LineMistake(`${String(path)} does not exist`);
    return readPem(disk, String(path), flag, kind);
  };
  return {
    ca: read(cacert, '--cacert', 'CERTIFICATE'),
    cert: read(cert, '--cert', 'CERTIFICATE'),
    key: read(key, '--key', 'PRIVATE KEY'),
    ...(sni === undefined ? {} : { serverName: String(sni) }),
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
