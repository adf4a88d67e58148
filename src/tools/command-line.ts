/** What the command lines of all subcommands share: how to name a server, log in to it, and limit a rate. */

import { parseArgs } from 'node:util';
import { parseHostPort } from '../config/cluster-options.ts';
import { memoryBytes } from '../config/option.ts';
import { type PemKind, readPem } from '../config/pem.ts';
import { type Disk, messageOf, type TlsIdentity } from '../env/env.ts';
import { type Address, addressIn, isPort } from './address.ts';
import type { Login } from './ask-server.ts';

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

/** The flags of every subcommand that talks to a running server. */
export const serverFlags = {
  server: { type: 'string' },
  user: { type: 'string' },
  pass: { type: 'string' },
  ...tlsFlags,
} as const;

export const serverHelp = `--server HOST:PORT        a running server; any node of a cluster stands for the whole cluster
--user NAME, --pass WORD  as with AUTH; the password may also be in the environment variable KVORUM_AUTH
--tls                     connects with TLS; each of the next four options implies it
--cacert FILE             the CA that signed the server's certificate; default: the public CAs
--cert FILE, --key FILE   a client certificate, if the server asks for one
--sni NAME                the server name to ask for; default: the host`;

export const DEFAULT_SERVER = '127.0.0.1:6379';

export const rateHelp =
  'RATE is a size per second, such as 500kb or 50mb. A plain number means megabytes, and 0 means no limit.';

const MEGABYTE = 1_000_000;

export type ServerValues = { readonly [Name in keyof typeof serverFlags]?: string | boolean | undefined };

export interface LoginSources {
  readonly disk: Disk;
  /** The password from the environment. */
  readonly password: string | undefined;
}

/** Throws `LineMistake`. */
export function parseLine<Flags extends NonNullable<Parameters<typeof parseArgs>[0]>['options']>(
  args: readonly string[],
  options: Flags,
) {
  try {
    return parseArgs({ args: [...args], options, allowPositionals: true, strict: true });
  } catch (error) {
    // Node.js continues with advice for operands that begin with a dash.
    throw new LineMistake(messageOf(error).replace(/\. To specify a positional argument.*/s, ''), { cause: error });
  }
}

/** Returns undefined if the flag is not given. Throws `LineMistake`. */
export function positiveInteger(flag: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  const number = Number(text);
  if (!Number.isInteger(number) || number <= 0) throw new LineMistake(`${flag} takes a number above 0`);
  return number;
}

/**
 * Returns the value of `--server`, or else that of the flag or operand `alias`, which means the same in this subcommand.
 * Throws `LineMistake`.
 */
export function serverNamed(
  { server }: ServerValues,
  alias: string,
  aliasValue: string | undefined,
): string | undefined {
  if (typeof server !== 'string') return aliasValue;
  if (aliasValue !== undefined) throw new LineMistake(`--server and ${alias} both name the server: give only one`);
  // Some aliases let the host or the port be left out, but `--server` has the same form everywhere.
  if (parseHostPort(server) === undefined) throw notAnAddress(server);
  return server;
}

/** Parses `host:port` or `[host]:port`. Throws `LineMistake`. */
export function addressOf(text: string): Address {
  const address = addressIn(text);
  if (address.host === '' || !isPort(address.port)) throw notAnAddress(text);
  return address;
}

function notAnAddress(text: string): LineMistake {
  return new LineMistake(`'${text}' is not an address: use host:port`);
}

/** Throws `LineMistake`. */
export function loginOf(values: ServerValues, { disk, password }: LoginSources): Login {
  return { user: String(values.user ?? ''), password: String(values.pass ?? password ?? ''), tls: tlsOf(values, disk) };
}

/** Returns the bytes per second of `--rate`: 0 for no limit, and undefined without the flag. Throws `LineMistake`. */
export function rateOf({ rate }: { readonly rate?: string }): number | undefined {
  if (rate === undefined) return undefined;
  const isPlain = rate.trim() !== '' && Number(rate) >= 0;
  const bytes = isPlain ? Math.ceil(Number(rate) * MEGABYTE) : memoryBytes(rate);
  if (bytes === undefined) throw new LineMistake('--rate takes a size per second, such as 50mb');
  return Math.min(bytes, Number.MAX_SAFE_INTEGER);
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
