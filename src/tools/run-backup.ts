/** The command lines `kvorum backup` and `kvorum restore`. */

import { bytesText, utf8 } from '../util/bytes.ts';
import { removeTree, messageOf, type TlsIdentity } from '../env/env.ts';
import { resolve } from 'node:path';
import { SLOT_COUNT } from '../schema/slot.ts';
import { Config, ConfigError } from '../config/config.ts';
import { hasClusterBackups, isBucket } from './backup/open-place.ts';
import {
  type BackupChoice,
  cancelRestore,
  failIfKeysLeftOut,
  restoreCluster,
  restoreIntoCluster,
  rotateBackupKey,
  runClusterBackup,
  showBackups,
} from './backup/run-cluster-backup.ts';
import { UNFINISHED_COPY } from '../engine/open.ts';
import { copyStore, isEmptyDirectory, type Copied } from './copy-store.ts';
import { backupRunning, HasShards } from './online-backup.ts';
import { counted } from './tool.ts';
import { exitCode } from './run-tool.ts';
import { type Address, isPort } from './address.ts';
import {
  addressOf,
  LineMistake,
  loginOf,
  parseLine,
  rateHelp,
  rateOf,
  serverFlags,
  serverHelp,
  serverNamed,
  tlsFlags,
  tlsOf,
  wantsTls,
} from './command-line.ts';
import { KEY_FLAGS, keyFlags, keyOf, NEW_KEY_FLAGS, type SecretSources } from './backup/key-flags.ts';
import { runArchiver, stopArchiving } from './archive/run-archive.ts';
import { type KeyRestoreParts, restoreKeys } from './backup/restore-keys.ts';
import { durationIn, timeIn } from './local-time.ts';
import { SYSTEM_DATABASE } from '../keyspace/rows/row-key.ts';

const backupHelp = `kvorum backup --server HOST:PORT [options] [--keep N] [--rate RATE] [--force] TARGET
    Backs up all nodes of a cluster at one point in time, from any machine that reaches their client ports. One address
    is enough; if you give several, separated by commas, the first that answers is used. TARGET is a directory or
    s3://BUCKET/FOLDER. It holds any number of backups, and files that it already has are not sent again.
kvorum backup --continuous --server HOST:PORT [options] [--keep AGE] [--rate RATE] TARGET
    Archives every write in TARGET until it is ended, so that any moment can be restored. Started again, it continues.
kvorum backup --stop --server HOST:PORT
    Ends archiving for good, so that the nodes no longer retain their WAL for the archiver.
kvorum backup list TARGET
kvorum backup verify [--backup NAME] TARGET
    Lists the cluster backups and the archive in TARGET, or reads them and verifies their checksums.
kvorum backup rotate-key --encryption-key-file OLD --new-encryption-key-file NEW TARGET
    Changes the key of an encrypted TARGET without rewriting the backups. After an interruption, repeat the command.
kvorum backup [--host HOST] [--port N] [--pass WORD] [--tls ...] [--link] [kvorum.conf] TARGET
    Copies a checkpoint (BGSAVE) of a running server into the new or empty directory TARGET. It contains every write
    acknowledged before. Run it on the server's machine, as the server's user. kvorum.conf supplies the address,
    password and certificates; the password may also be in the environment variable KVORUM_AUTH.
kvorum backup --dir DIR [--link] TARGET
    Copies the data of a stopped server.
kvorum restore SOURCE --dir DIR [--backup NAME | --at TIME]
    Restores the backup SOURCE into the new or empty directory DIR, for one server. If SOURCE holds several cluster
    backups, it uses the newest, or the one named.
kvorum restore SOURCE --server HOST:PORT [--backup NAME | --at TIME] [--exact] [--part I/N] [options]
    Loads a cluster backup into a running, empty cluster of any size. Each node gets only its own share. The cluster
    refuses clients until all is loaded. After an interruption, repeat the command to continue.
kvorum restore SOURCE --server HOST:PORT [--backup NAME | --at TIME] --prefix PREFIX [options]
    Writes only the keys with this prefix into a running server or cluster, which keeps its other keys.
kvorum restore --server HOST:PORT --cancel
    Gives up an unfinished restore. The keys that were loaded remain.

--at     restores a moment of the archive: "2030-01-31 14:02:59" (local, or UTC with Z), 14:02:59, 15m (ago) or latest
--keep   removes all but the newest N backups in TARGET, once the new one is complete; with --continuous, it removes
         what is not needed to go back by AGE, such as 12h or 7d
--rate   limits how fast the files are copied
--force  makes a backup even if nodes are missing or files are damaged, and says what it may lack
--exact  also removes the policies, users, functions and indexes that the backup does not have
--part   loads only the I-th of N equal shares of the slots; run all N at once, on any machines, to restore faster
--link   makes hard links on the same file system instead of copies: instant and free, but the tables are not verified

--rename-prefix NEW  with --prefix: gives the keys this prefix instead
--db N               takes them only from this database; default: from all, or with --into-db from 0
--into-db N          writes them into this database
--replace            overwrites existing keys, which are otherwise kept
--indexes            also creates the backup's search indexes over these keys, unless the server has their names

--encryption-key-file FILE        encrypts and decrypts cluster backups; the key is 32 random bytes in hex or base64
--encryption-key-command COMMAND  takes the key from the output of a shell command; so does --new-encryption-key-command

${serverHelp}

--cluster is the same as --server.
${rateHelp}

For s3://, set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and, unless the bucket is at Amazon,
AWS_ENDPOINT_URL. AWS_S3_ADDRESSING_STYLE may be auto, path or virtual.

Every checksum is verified in copying. Exit codes: 0 done, 1 failed (and left nothing in TARGET that could be taken for a
backup), 2 wrong command line.`;

/** Exists in the data directory of a server that runs, or has crashed (env/lock.ts). */
const LOCK_FILE = 'kvorum.lock';

const DEFAULT_HOST = '127.0.0.1';
const DEFAULT_PORT = 6379;

export interface BackupParts extends KeyRestoreParts {
  /** Returns a signal that is aborted when the process is asked to end, which it then no longer does by itself. */
  readonly catchSignals: () => { readonly aborted: boolean };
  /** For error messages. */
  readonly printError: (line: string) => void;
  /** Password from the environment. */
  readonly password: string | undefined;
  readonly secrets: SecretSources;
}

const TLS_FLAGS = Object.keys(tlsFlags) as (keyof typeof tlsFlags)[];

const flags = {
  ...serverFlags,
  ...keyFlags,
  help: { type: 'boolean', short: 'h' },
  host: { type: 'string' },
  port: { type: 'string' },
  dir: { type: 'string' },
  link: { type: 'boolean' },
  cluster: { type: 'string' },
  keep: { type: 'string' },
  rate: { type: 'string' },
  force: { type: 'boolean' },
  backup: { type: 'string' },
  part: { type: 'string' },
  cancel: { type: 'boolean' },
  continuous: { type: 'boolean' },
  stop: { type: 'boolean' },
  at: { type: 'string' },
  prefix: { type: 'string' },
  'rename-prefix': { type: 'string' },
  db: { type: 'string' },
  'into-db': { type: 'string' },
  replace: { type: 'boolean' },
  indexes: { type: 'boolean' },
  exact: { type: 'boolean' },
} as const;

const PREFIX_FLAGS = ['rename-prefix', 'db', 'into-db', 'replace', 'indexes'] as const;

/** Runs `kvorum <argv>` and returns the exit code. */
export async function runBackup(argv: readonly string[], given: BackupParts): Promise<number> {
  try {
    const line = parse(argv);
    if (line.name !== 'restore') refuse(line.values, ['part', 'exact', 'cancel', 'at', 'prefix'], 'a backup');
    else refuse(line.values, ['continuous', 'stop'], 'a restore');
    if (line.values.prefix === undefined) refuse(line.values, PREFIX_FLAGS, 'anything but kvorum restore --prefix');
    const isRotation = line.name !== 'restore' && line.words.length === 2 && line.words[0] === 'rotate-key';
    if (!isRotation) refuse(line.values, NEW_KEY_FLAGS, 'anything but kvorum backup rotate-key TARGET');
    const parts = { ...given, encryptionKey: keyOf(line.values, KEY_FLAGS, given.secrets) };
    if (line.values.help === true) parts.print(backupHelp);
    else if (isRotation) await rotate(line, parts);
    else if (line.values.prefix !== undefined) await restorePrefix(line, line.values.prefix, parts);
    else if (line.name === 'restore' && line.servers.length > 0) await restoreOnline(line, parts);
    else if (line.name === 'restore') await restore(line, parts);
    else if (isShown(line.words)) return await show(line, parts);
    else if (line.values.stop === true) await stop(line, parts);
    else if (line.values.continuous === true) await archive(line, parts);
    else if (line.servers.length > 0) await backupAll(line, parts);
    else await backup(line, parts);
    return exitCode.FINE;
  } catch (error) {
    const isMistake = error instanceof LineMistake;
    given.printError(`kvorum ${argv[0]}: ${messageOf(error)}`);
    // Without a TARGET it is taken for one, as a directory of that name always was.
    const asked = shown.find((name) => argv.length === 2 && name === argv[1]);
    if (asked !== undefined) given.printError(`for cluster backups, use: kvorum backup ${asked} TARGET`);
    if (isMistake) given.printError('see kvorum backup --help');
    return isMistake ? exitCode.MISTAKE : exitCode.PROBLEMS;
  }
}

type Line = ReturnType<typeof parse>;

function parse(argv: readonly string[]) {
  const [name, ...args] = argv;
  const { values, positionals } = parseLine(args, flags);
  return { name, values, words: positionals, servers: serversOf(values) };
}

/** Returns the addresses of `--server` or `--cluster`, which may be several here. */
function serversOf({ server, cluster }: { readonly server?: string; readonly cluster?: string }): Address[] {
  const named = server?.split(',').flatMap((each) => serverNamed({ server: each }, '--cluster', cluster) ?? []);
  return (named ?? cluster?.split(',') ?? []).map(addressOf);
}

/** Flags that say nothing to a command. */
function refuse(values: Line['values'], flagNames: readonly (keyof Line['values'])[], what: string): void {
  const other = flagNames.find((flag) => values[flag] !== undefined);
  if (other !== undefined) throw new LineMistake(`--${other} does not apply to ${what}`);
}

/** The flags that say what is copied, and how. */
const COPY_FLAGS = [
  'server',
  'cluster',
  'host',
  'port',
  'pass',
  'dir',
  'link',
  'user',
  'keep',
  'rate',
  'force',
  'continuous',
  'stop',
  ...TLS_FLAGS,
] as const;

const shown = ['list', 'verify'] as const;
type Shown = (typeof shown)[number];

/** A configuration file of such a name can be given as `./list`. */
function isShown(words: readonly string[]): words is [Shown, ...string[]] {
  return words.length === 2 && shown.some((name) => name === words[0]);
}

async function show({ values, words }: Line, parts: BackupParts): Promise<number> {
  const [what, target] = words as [Shown, string];
  refuse(values, COPY_FLAGS, what);
  if (what === 'list') refuse(values, ['backup'], what);
  return (await showBackups(what, target, values.backup, parts)) === 0 ? exitCode.FINE : exitCode.PROBLEMS;
}

async function rotate({ values, words }: Line, parts: BackupParts): Promise<void> {
  refuse(values, [...COPY_FLAGS, 'backup'], 'rotate-key');
  const [current, next] = [parts.encryptionKey, keyOf(values, NEW_KEY_FLAGS, parts.secrets)];
  if (current === undefined || next === undefined)
    throw new LineMistake('rotate-key needs the current key and the new one');
  if (Buffer.compare(current, next) === 0) throw new Error('the new key is the same as the current one');
  await rotateBackupKey(words[1] as string, { current, next }, parts);
}

/** All nodes of a cluster. */
async function backupAll({ values, words, servers }: Line, parts: BackupParts): Promise<void> {
  const [target, ...more] = words;
  if (target === undefined) throw new LineMistake('TARGET is missing: the location of the backups');
  if (more.length > 0) throw new LineMistake(`too many arguments: ${words.join(' ')}`);
  refuse(values, ['host', 'port', 'dir', 'link', 'backup'], 'a backup of a cluster');
  const cluster = { at: servers, login: loginOf(values, parts) };
  const keep = values.keep === undefined ? undefined : Number(values.keep);
  if (keep !== undefined && !(Number.isInteger(keep) && keep > 0))
    throw new LineMistake('--keep needs a number of at least 1');
  const rate = rateOf(values) ?? 0;
  await runClusterBackup({ ...cluster, target, keep, rate, force: values.force === true }, parts);
}

async function archive({ values, words, servers }: Line, parts: BackupParts): Promise<void> {
  const [target, ...more] = words;
  if (target === undefined || more.length > 0 || servers.length === 0)
    throw new LineMistake('usage: kvorum backup --continuous --server HOST:PORT TARGET');
  refuse(values, ['host', 'port', 'dir', 'link', 'backup', 'force'], '--continuous');
  const keepMs = values.keep === undefined ? undefined : (durationIn(values.keep) ?? 0);
  if (keepMs === 0) throw new LineMistake('with --continuous, --keep needs an age such as 12h or 7d');
  const cluster = { at: servers, login: loginOf(values, parts) };
  await runArchiver(
    { ...cluster, target, keepMs, rate: rateOf(values) ?? 0 },
    { ...parts, signal: parts.catchSignals() },
  );
}

async function stop({ values, words, servers }: Line, parts: BackupParts): Promise<void> {
  if (words.length > 0 || servers.length === 0) throw new LineMistake('usage: kvorum backup --stop --server HOST:PORT');
  refuse(values, ['host', 'port', 'dir', 'link', 'backup', 'force', 'keep', 'rate'], '--stop');
  await stopArchiving({ at: servers, login: loginOf(values, parts) }, parts);
}

async function backup({ values, words }: Line, parts: BackupParts): Promise<void> {
  refuse(values, ['user', 'keep', 'rate', 'force', 'backup', ...KEY_FLAGS], 'a backup of one node: see --server');
  const target = words.at(-1);
  if (target === undefined) throw new LineMistake('TARGET is missing: the directory for the backup');
  if (words.length > 2) throw new LineMistake(`too many arguments: ${words.join(' ')}`);
  const link = values.link === true;
  const path = resolve(target);
  if (values.dir === undefined) {
    const server = serverOf(values, words.length === 2 ? words[0] : undefined, parts);
    try {
      await into(path, parts, (made) => backupRunning({ ...parts.env, parts, ...server, target: made, link }));
    } catch (error) {
      if (!(error instanceof HasShards)) throw error;
      if (link) throw new LineMistake('--link does not apply to a server with shards', { cause: error });
      parts.print('the server has shards, so this is a backup of its whole cluster');
      const { host, port, password, tls } = server;
      const cluster = { at: [{ host, port }], login: { user: '', password, tls } };
      await runClusterBackup({ ...cluster, target: path, keep: undefined, rate: 0, force: false }, parts);
    }
    return;
  }
  if (words.length === 2 || values.host !== undefined || values.port !== undefined || values.pass !== undefined) {
    throw new LineMistake(
      '--dir is for a stopped server; --host, --port, --pass and kvorum.conf are for a running one',
    );
  }
  refuse(values, TLS_FLAGS, 'a backup of a stopped server');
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
  if (source === undefined || more.length > 0)
    throw new LineMistake('usage: kvorum restore SOURCE --dir DIR, or --server HOST:PORT');
  if (values.dir === undefined)
    throw new LineMistake('--dir is missing: the directory to restore into; for a running cluster, use --server');
  refuse(
    values,
    ['host', 'port', 'pass', 'link', 'user', 'keep', 'rate', 'force', 'part', 'exact', 'cancel', ...TLS_FLAGS],
    'restore --dir',
  );
  const from = resolve(source);
  if (!isBucket(source) && !parts.disk.exists(from)) throw new Error(`there is no directory ${from}`);
  if (hasClusterBackups(parts, source)) {
    await restoreAll(source, choiceOf(values, parts), resolve(values.dir), parts);
    return;
  }
  if (values.backup !== undefined)
    throw new LineMistake(`${from} is the backup of one node: --backup does not apply to it`);
  refuse(values, ['at'], `${from}, which has no archive`);
  refuse(values, KEY_FLAGS, `${from}, which is the unencrypted backup of one node`);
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

async function restoreOnline({ values, words, servers }: Line, parts: BackupParts): Promise<void> {
  refuse(values, ['host', 'port', 'dir', 'link', 'keep', 'rate', 'force'], 'a restore into a cluster');
  const cluster = { at: servers, login: loginOf(values, parts) };
  if (values.cancel === true) {
    await cancelRestore(cluster, parts);
    return;
  }
  const [source, ...more] = words;
  if (source === undefined || more.length > 0) throw new LineMistake('usage: kvorum restore SOURCE --server HOST:PORT');
  const [, number = 0, count = 0] = (/^(\d+)\/(\d+)$/.exec(values.part ?? '1/1') ?? []).map(Number);
  if (number < 1 || number > count || count > SLOT_COUNT) throw new LineMistake('--part needs a share such as 2/4');
  if (!isBucket(source) && !parts.disk.exists(resolve(source)))
    throw new Error(`there is no directory ${resolve(source)}`);
  const extent = { part: { number, count }, isExact: values.exact === true };
  await restoreIntoCluster({ ...cluster, ...extent, source, choice: choiceOf(values, parts) }, parts);
}

async function restorePrefix({ values, words, servers }: Line, prefix: string, parts: BackupParts): Promise<void> {
  const [source, ...more] = words;
  if (source === undefined || more.length > 0 || servers.length === 0)
    throw new LineMistake('usage: kvorum restore SOURCE --server HOST:PORT --prefix PREFIX');
  refuse(
    values,
    ['host', 'port', 'dir', 'link', 'keep', 'rate', 'force', 'part', 'exact', 'cancel'],
    'restore --prefix',
  );
  if (values.indexes === true) refuse(values, ['rename-prefix', 'into-db'], 'a restore with --indexes');
  const intoDatabase = databaseOf(values, 'into-db');
  const keys = {
    prefix: utf8(prefix),
    newPrefix: utf8(values['rename-prefix'] ?? prefix),
    // Keys of several databases could collide in one.
    database: databaseOf(values, 'db') ?? (intoDatabase === undefined ? undefined : 0),
    intoDatabase,
    replaces: values.replace === true,
    createsIndexes: values.indexes === true,
  };
  const cluster = { at: servers, login: loginOf(values, parts) };
  await restoreKeys({ ...cluster, ...keys, source, choice: choiceOf(values, parts) }, parts);
}

function databaseOf(values: Line['values'], flag: 'db' | 'into-db'): number | undefined {
  const text = values[flag];
  if (text === undefined) return undefined;
  if (!/^\d+$/.test(text) || Number(text) >= SYSTEM_DATABASE)
    throw new LineMistake(`--${flag} needs the number of a database`);
  return Number(text);
}

function choiceOf(values: Line['values'], { env }: BackupParts): BackupChoice {
  if (values.at === undefined) return values.backup;
  refuse(values, ['backup'], 'a restore with --at');
  return { time: values.at === 'latest' ? values.at : timeIn(values.at, env.clock.wallMs()) };
}

/** Restores a cluster backup into a directory. */
async function restoreAll(source: string, choice: BackupChoice, target: string, parts: BackupParts): Promise<void> {
  await removeRemains(target, parts);
  await intoEmpty(target, parts, async () => {
    const lock = await parts.lock(target);
    try {
      failIfKeysLeftOut(await restoreCluster(source, choice, target, parts));
    } finally {
      lock?.release();
    }
  });
}

/** An interrupted restore has usually left nothing but its unfinished store. The lock shows that it has ended. */
async function removeRemains(target: string, parts: BackupParts): Promise<void> {
  const { disk } = parts;
  if (!disk.exists(`${target}/${UNFINISHED_COPY}/data`) || !isEmptyDirectory(disk, target, UNFINISHED_COPY)) return;
  const lock = await parts.lock(target);
  try {
    removeTree(disk, `${target}/${UNFINISHED_COPY}`);
  } finally {
    lock?.release();
  }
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
  if (!isEmptyDirectory(disk, target)) {
    // A folder of backups has such a directory too, so nothing is deleted unasked.
    const remains = disk.exists(`${target}/${UNFINISHED_COPY}`)
      ? '; if it holds the remains of an interrupted restore, delete them'
      : '';
    throw new Error(`${target} is not empty: specify a new or empty directory${remains}`);
  }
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
  if (!isPort(port)) throw new LineMistake(`invalid port ${values.port ?? port}`);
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
