/** The command lines `kvorum backup` and `kvorum restore`. */

import { bytesText } from '../util/bytes.ts';
import { messageOf, type TlsIdentity } from '../env/env.ts';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { Config, ConfigError } from '../config/config.ts';
import {
  type ClusterToolParts,
  hasClusterBackups,
  isBucket,
  restoreCluster,
  runClusterBackup,
  showBackups,
} from './backup/run-cluster-backup.ts';
import { copyStore, isEmptyDirectory, type Copied } from './copy-store.ts';
import { backupRunning } from './online-backup.ts';
import { counted } from './tool.ts';
import { exitCode } from './run-tool.ts';
import { addressIn } from './address.ts';
import { LineMistake, tlsFlags, tlsHelp, tlsOf, wantsTls } from './transfer-line.ts';

const backupHelp = `kvorum backup [--host HOST] [--port N] [--pass WORD] [--tls ...] [--link] [kvorum.conf] TARGET
    Copies the data of the running server there into the new or empty directory TARGET: all that was acknowledged
    before, as a checkpoint (BGSAVE) has it. On the machine of the server, as its user. kvorum.conf gives address,
    password and certificates; the password may also be in the environment variable KVORUM_AUTH.
kvorum backup --dir DIR [--link] TARGET
    The same for the data of a server that does not run.
kvorum backup --cluster HOST:PORT [--user NAME] [--pass WORD] [--tls ...] [--keep N] [--rate MB] [--force] TARGET
    Backs up all nodes of the cluster at one moment, from any machine that reaches their ports for clients. One address is
    enough; of several, with commas between them, the first that answers is asked for the others. TARGET is a directory or
    s3://BUCKET/FOLDER for any number of backups; what it has already is not sent again.
kvorum backup list TARGET
kvorum backup verify [--backup NAME] TARGET
    Lists the backups of clusters in TARGET; reads them and says whether they are in order.
kvorum restore SOURCE --dir DIR [--backup NAME]
    Makes the new or empty directory DIR of the backup SOURCE, for a new server to start on. Of several backups of a
    cluster it takes the newest, or the one named; the first node of a new cluster starts on DIR, and others join it.

--keep   removes all but the newest N backups in TARGET, once the new one is there
--rate   copies so many megabytes a second at most
--force  makes a backup though nodes are missing, which may lack the newest writes of some slots
--link   hard links instead of copies: at once and without more space, on the same file system; the tables are not read

${tlsHelp}

For s3:// the environment has AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and, unless the bucket is at Amazon,
AWS_ENDPOINT_URL. AWS_S3_ADDRESSING_STYLE may be auto, path or virtual.

Copies are checked with every checksum. Exit codes: 0 done, 1 failed (and left nothing in TARGET that could be taken for a
backup), 2 wrong command line.`;

/** Exists in the data directory of a server that runs, or has crashed (env/lock.ts). */
const LOCK_FILE = 'kvorum.lock';

const DEFAULT_HOST = '127.0.0.1';
const DEFAULT_PORT = 6379;
const MAX_PORT = 65_535;

export interface BackupParts extends ClusterToolParts {
  /** For error messages. */
  readonly printError: (line: string) => void;
  /** Password from the environment. */
  readonly password: string | undefined;
}

const TLS_FLAGS = Object.keys(tlsFlags) as (keyof typeof tlsFlags)[];

const flags = {
  ...tlsFlags,
  help: { type: 'boolean', short: 'h' },
  host: { type: 'string' },
  port: { type: 'string' },
  pass: { type: 'string' },
  dir: { type: 'string' },
  link: { type: 'boolean' },
  cluster: { type: 'string' },
  user: { type: 'string' },
  keep: { type: 'string' },
  rate: { type: 'string' },
  force: { type: 'boolean' },
  backup: { type: 'string' },
} as const;

/** Runs `kvorum <argv>` and returns the exit code. */
export async function runBackup(argv: readonly string[], parts: BackupParts): Promise<number> {
  try {
    const line = parse(argv);
    if (line.values.help === true) parts.print(backupHelp);
    else if (line.name === 'restore') await restore(line, parts);
    else if (isShown(line.words)) return await show(line, parts);
    else if (line.values.cluster !== undefined) await backupAll(line, parts);
    else await backup(line, parts);
    return exitCode.FINE;
  } catch (error) {
    const isMistake = error instanceof LineMistake;
    parts.printError(`kvorum ${argv[0]}: ${messageOf(error)}`);
    // Without a TARGET it is taken for one, as a directory of that name always was.
    const asked = shown.find((name) => argv.length === 2 && name === argv[1]);
    if (asked !== undefined) parts.printError(`for the backups of a cluster: kvorum backup ${asked} TARGET`);
    if (isMistake) parts.printError('see kvorum backup --help');
    return isMistake ? exitCode.MISTAKE : exitCode.PROBLEMS;
  }
}

type Line = ReturnType<typeof parse>;

function parse(argv: readonly string[]) {
  const [name, ...args] = argv;
  try {
    const { values, positionals } = parseArgs({ args, options: flags, allowPositionals: true, strict: true });
    return { name, values, words: positionals };
  } catch (error) {
    // Node goes on with advice for words that begin with a dash.
    throw new LineMistake(messageOf(error).replace(/\. To specify a positional argument.*/s, ''), { cause: error });
  }
}

/** Flags that say nothing to a command. */
function refuse(values: Line['values'], flagNames: readonly (keyof Line['values'])[], what: string): void {
  const other = flagNames.find((flag) => values[flag] !== undefined);
  if (other !== undefined) throw new LineMistake(`--${other} says nothing to ${what}`);
}

const shown = ['list', 'verify'] as const;
type Shown = (typeof shown)[number];

/** A configuration file of such a name can be given as `./list`. */
function isShown(words: readonly string[]): words is [Shown, ...string[]] {
  return words.length === 2 && shown.some((name) => name === words[0]);
}

async function show({ values, words }: Line, parts: BackupParts): Promise<number> {
  const [what, target] = words as [Shown, string];
  refuse(
    values,
    ['cluster', 'host', 'port', 'pass', 'dir', 'link', 'user', 'keep', 'rate', 'force', ...TLS_FLAGS],
    what,
  );
  if (what === 'list') refuse(values, ['backup'], what);
  return (await showBackups(what, target, values.backup, parts)) === 0 ? exitCode.FINE : exitCode.PROBLEMS;
}

/** All nodes of a cluster. */
async function backupAll({ values, words }: Line, parts: BackupParts): Promise<void> {
  const [target, ...more] = words;
  if (target === undefined) throw new LineMistake('TARGET is missing: where the backups are kept');
  if (more.length > 0) throw new LineMistake(`too many words: ${words.join(' ')}`);
  refuse(values, ['host', 'port', 'dir', 'link', 'backup'], 'a backup of a cluster');
  const at = (values.cluster ?? '').split(',').map(addressIn);
  if (at.some(({ host, port }) => host === '' || !isPort(port))) {
    throw new LineMistake('--cluster wants HOST:PORT of any node, or of several with commas between them');
  }
  const keep = values.keep === undefined ? undefined : Number(values.keep);
  if (keep !== undefined && !(Number.isInteger(keep) && keep > 0))
    throw new LineMistake('--keep wants a number from 1 on');
  const rate = Number(values.rate ?? 0) * 1_000_000;
  if (!(rate > 0) && values.rate !== undefined) throw new LineMistake('--rate wants megabytes a second');
  const login = {
    user: values.user ?? '',
    password: values.pass ?? parts.password ?? '',
    tls: tlsOf(values, parts.disk),
  };
  await runClusterBackup({ at, login, target, keep, rate, force: values.force === true }, parts);
}

function isPort(port: number): boolean {
  return Number.isInteger(port) && port > 0 && port <= MAX_PORT;
}

async function backup({ values, words }: Line, parts: BackupParts): Promise<void> {
  refuse(values, ['user', 'keep', 'rate', 'force', 'backup'], 'a backup of one node: see --cluster');
  const target = words.at(-1);
  if (target === undefined) throw new LineMistake('TARGET is missing: the directory that is to hold the backup');
  if (words.length > 2) throw new LineMistake(`too many words: ${words.join(' ')}`);
  const link = values.link === true;
  const path = resolve(target);
  if (values.dir === undefined) {
    const server = serverOf(values, words.length === 2 ? words[0] : undefined, parts);
    await into(path, parts, (made) => backupRunning({ ...parts.env, parts, ...server, target: made, link }));
    return;
  }
  if (words.length === 2 || values.host !== undefined || values.port !== undefined || values.pass !== undefined) {
    throw new LineMistake(
      '--dir is for a server that does not run; --host, --port, --pass and kvorum.conf for one that does',
    );
  }
  refuse(values, TLS_FLAGS, 'a backup of a server that does not run');
  const source = resolve(values.dir);
  if (!parts.disk.exists(source)) throw new Error(`there is no directory ${source}`);
  const lock = await parts.lock(source);
  try {
    await into(path, parts, (made) => copyStore({ parts, source, target: made, link }));
  } finally {
    lock?.release();
  }
}

async function restore({ values, words }: Line, parts: BackupParts): Promise<void> {
  const [source, ...more] = words;
  if (source === undefined || more.length > 0) throw new LineMistake('say kvorum restore SOURCE --dir DIR');
  if (values.dir === undefined) throw new LineMistake('--dir is missing: the directory that is to hold the data');
  refuse(values, ['host', 'port', 'pass', 'link', 'cluster', 'user', 'keep', 'rate', 'force', ...TLS_FLAGS], 'restore');
  const from = resolve(source);
  if (!isBucket(source) && !parts.disk.exists(from)) throw new Error(`there is no directory ${from}`);
  if (hasClusterBackups(parts, source)) {
    await restoreAll(source, values.backup, resolve(values.dir), parts);
    return;
  }
  if (values.backup !== undefined)
    throw new LineMistake(`${from} is the backup of one node: --backup says nothing to it`);
  const sourceLock = await lockIfUsed(from, parts);
  try {
    await into(resolve(values.dir), parts, async (target) => {
      const lock = await parts.lock(target);
      try {
        return await copyStore({ parts, source: from, target, link: false });
      } finally {
        lock?.release();
      }
    });
  } finally {
    sourceLock?.release();
  }
}

/** Of a cluster. */
async function restoreAll(source: string, only: string | undefined, target: string, parts: BackupParts): Promise<void> {
  await intoEmpty(target, parts, async () => {
    const lock = await parts.lock(target);
    try {
      await restoreCluster(source, only, target, parts);
    } finally {
      lock?.release();
    }
  });
}

/** A backup has no lock file. A server's data has one, and must not change while it is copied. */
async function lockIfUsed(source: string, parts: BackupParts): Promise<{ release(): void } | undefined> {
  return parts.disk.exists(`${source}/${LOCK_FILE}`) ? parts.lock(source) : undefined;
}

/** Creates the target if necessary; on failure what was created is deleted. */
async function into(target: string, parts: BackupParts, copy: (target: string) => Promise<Copied>): Promise<void> {
  const copied = await intoEmpty(target, parts, () => copy(target));
  parts.print(`${counted(copied.tables, 'table')}, ${bytesText(copied.bytes)}, in ${target}`);
}

async function intoEmpty<T>(target: string, { disk }: BackupParts, work: () => Promise<T>): Promise<T> {
  if (!isEmptyDirectory(disk, target)) throw new Error(`${target} is not empty: name a new or empty directory`);
  const isNew = !disk.exists(target);
  disk.makeDirectory(target);
  try {
    return await work();
  } catch (error) {
    if (isNew && disk.list(target).length === 0) disk.removeDirectory(target);
    throw error;
  }
}

/** Address and password: from the flags, the environment or the file, in this order. */
function serverOf(
  values: Line['values'],
  path: string | undefined,
  parts: BackupParts,
): { host: string; port: number; password: string; tls: TlsIdentity | undefined } {
  const config = path === undefined ? undefined : loadConfig(path, parts);
  const isTls = wantsTls(values) || (values.port === undefined && config?.get('port') === 0);
  const configured = config?.get(isTls ? 'tls-port' : 'port') ?? DEFAULT_PORT;
  const port = values.port === undefined ? configured : Number(values.port);
  if (!isPort(port)) throw new LineMistake(`there is no port ${values.port ?? port}`);
  const host = values.host ?? localHost(config?.get('bind') ?? []);
  const password = values.pass ?? parts.password ?? config?.get('requirepass') ?? '';
  if (!isTls || config === undefined) return { host, port, password, tls: tlsOf(values, parts.disk) };
  return { host, port, password, tls: configuredTls(values, config, parts) };
}

/** The server's own certificates stand in for the flags that are not given. */
function configuredTls(values: Line['values'], config: Config, { disk }: BackupParts): TlsIdentity | undefined {
  const prefix = config.get('tls-client-cert-file') === '' ? 'tls' : 'tls-client';
  const cacert = config.get('tls-ca-cert-file') || undefined;
  const files = { cacert, cert: config.get(`${prefix}-cert-file`), key: config.get(`${prefix}-key-file`) };
  const tls = tlsOf({ ...files, ...values }, disk);
  const passphrase = config.get(`${prefix}-key-file-pass`);
  return tls === undefined || passphrase === '' ? tls : { ...tls, passphrase };
}

function loadConfig(path: string, parts: BackupParts): Config {
  try {
    return Config.load(parts.disk, { path });
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    throw new Error(`the configuration cannot be used:\n${error.message}`, { cause: error });
  }
}

/** An address at which this machine reaches a server that listens on `bind`. */
function localHost(bind: readonly string[]): string {
  const first = bind.find((host) => !host.startsWith('-'));
  if (first === undefined || first === '*' || first === '0.0.0.0') return DEFAULT_HOST;
  return first === '::' || first === '::*' ? '::1' : first;
}
