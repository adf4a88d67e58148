/** Runs `kvorum import`, `export`, `compare` and `cutover` on the real disk and network. */

import { bytesText } from '../util/bytes.ts';
import { formatHostPort } from '../config/cluster-options.ts';
import { resolve } from 'node:path';
import { LmdbManifest } from '../engine/manifest/lmdb.ts';
import { DirectoryInUse, lockDirectory } from '../env/lock.ts';
import { createNodeEnv } from '../env/node-env.ts';
import { abortOnStopSignals } from '../env/stop-signals.ts';
import { type Env, messageOf, monotonicMs, silentLog } from '../env/env.ts';
import { type FolderParts, stateOfFolder } from '../node/folder-node.ts';
import { aboutFile, exportFolder } from '../node/redis-export.ts';
import {
  importIntoFolder,
  importIntoServer,
  importNowhere,
  type Imported,
  type ImportRequest,
} from '../node/redis-import.ts';
import { compareServers, summaryOf } from '../migration/compare.ts';
import { CountingSink } from '../migration/counting-sink.ts';
import { EVERYTHING } from '../migration/file-import.ts';
import { type Exported, type ExportOptions, exportRows } from '../migration/file-export.ts';
import { TransferProgress } from '../migration/progress.ts';
import { RemoteDataset } from '../migration/remote-dataset.ts';
import { RemoteServer, type ServerAddress } from '../migration/remote-server.ts';
import { formatsByName } from '../rdb/format.ts';
import { readVersion } from './version.ts';
import { findSource } from '../migration/source-files.ts';
import {
  LineMistake,
  parseLine,
  positiveInteger,
  serverFlags,
  serverHelp,
  serverNamed,
} from '../tools/command-line.ts';
import {
  filterFlags,
  filterOf,
  serverAt,
  sourceAndTarget,
  sourceFlags,
  sourceHelp,
  sourceValues,
} from '../tools/transfer-line.ts';
import { runCutover } from '../tools/cutover/run-cutover.ts';
import { oneLine } from '../util/one-line.ts';

const exitCode = { FINE: 0, PROBLEMS: 1, MISTAKE: 2 } as const;

const importHelp = `kvorum import SOURCE [--dir DIR | --server HOST:PORT | --dry-run] [options]
    Imports the data of Redis (2.6 or later) or Valkey into Kvorum. SOURCE is dump.rdb, an append-only file, its
    directory (appendonlydir), or a directory that contains one of them. SOURCE is only read.

--dir DIR           into the data directory of a stopped server; default: ./data
--to HOST:PORT      the same as --server
--db N[,N...]       only these databases
--match PATTERN     only keys that match, as in KEYS
--replace           overwrites existing keys, which are otherwise kept
--dry-run           reads everything and reports what it contains and what could not be imported

${serverHelp}

Every key that cannot be imported is listed.
Exit codes: 0 everything was imported, 1 something was not, 2 wrong command line.`;

const exportHelp = `kvorum export FILE [--dir DIR | --server HOST:PORT] [options]
    Writes the data of Kvorum into the RDB file FILE, which Redis or Valkey can load as dump.rdb. A running server
    is read key by key, so concurrent writes may or may not be included. BGSAVE and redis-cli --rdb make a snapshot.

--dir DIR           reads the data of a stopped server, a checkpoint or a backup; default: ./data
--from HOST:PORT    the same as --server
--for SERVER        redis7, redis8 or valkey (9); default: redis7, unless fields of hashes expire, which needs redis8
--functions         only the functions
--newest-sibling    accepts that a key with siblings keeps only the value that GET shows
--partial           accepts a member's directory that has only a part of the keys, or a user who may not read functions
--replace           overwrites FILE if it exists

${serverHelp}

The file has the keys and the functions, but no search indexes, policies or users; a backup has those too.
Exit codes: 0 everything was written, 1 something was not, 2 wrong command line.`;

const exportFlags = {
  ...serverFlags,
  help: { type: 'boolean', short: 'h' },
  dir: { type: 'string' },
  from: { type: 'string' },
  for: { type: 'string' },
  functions: { type: 'boolean' },
  'newest-sibling': { type: 'boolean' },
  partial: { type: 'boolean' },
  replace: { type: 'boolean' },
} as const;

const compareHelp = `kvorum compare SOURCE [--server] TARGET [options]
    Compares two running servers, each HOST:PORT, of Kvorum, Redis or Valkey: numbers of keys, each key's type, content
    and expiry, and the functions. Any node of a cluster stands for the whole cluster. A key that differs is read again,
    since it may have been written during the comparison.

--db N[,N...], --match PATTERN     only these keys
--sample N                         only N keys of each database

${serverHelp}

${sourceHelp}

Exit codes: 0 no difference, 1 differences were found, or not all keys could be compared, 2 wrong command line.`;

const compareFlags = {
  ...serverFlags,
  ...sourceFlags,
  ...filterFlags,
  help: { type: 'boolean', short: 'h' },
  sample: { type: 'string' },
} as const;

const importFlags = {
  ...serverFlags,
  ...filterFlags,
  help: { type: 'boolean', short: 'h' },
  dir: { type: 'string' },
  to: { type: 'string' },
  replace: { type: 'boolean' },
  'dry-run': { type: 'boolean' },
} as const;

/** How often a terminal, or a file, gets a line about the progress. */
const TERMINAL_MS = 500;
const FILE_MS = 10_000;

/** `databases` unless it is configured. */
const USUAL_DATABASES = 16;

/** Returns the exit code of `kvorum <argv>`. */
export async function runTransferHere([name, ...args]: readonly string[]): Promise<number> {
  const env = createNodeEnv({ log: silentLog });
  try {
    if (name === 'compare') return await runCompare(args, env);
    if (name === 'cutover') return await runCutoverHere(args, env);
    return await (name === 'export' ? runExport(args, env) : runImport(args, env));
  } catch (error) {
    endLine();
    const isMistake = error instanceof LineMistake;
    console.error(`kvorum ${name}: ${messageOf(error).split('\n').map(oneLine).join('\n')}`);
    if (isMistake) console.error(`see kvorum ${name} --help`);
    return isMistake ? exitCode.MISTAKE : exitCode.PROBLEMS;
  }
}

async function runImport(args: readonly string[], env: Env): Promise<number> {
  const { values, positionals } = parseLine(args, importFlags);
  if (values.help === true) {
    console.log(importHelp);
    return exitCode.FINE;
  }
  const [path, ...more] = positionals;
  if (path === undefined || more.length > 0)
    throw new LineMistake('specify one source: dump.rdb, appendonly.aof or appendonlydir');
  const to = serverNamed(values, '--to', values.to);
  const targets = [values.dir, to, values['dry-run']].filter((each) => each !== undefined);
  if (targets.length > 1) throw new LineMistake('--dir, --server (or --to) and --dry-run are mutually exclusive');
  const source = findSource(env.disk, resolve(path));
  const request: ImportRequest = {
    source,
    filter: filterOf(values) ?? EVERYTHING,
    replaces: values.replace === true,
    tell: tellLine,
    say: sayProgress,
    everyMs: everyMs(),
  };
  const parts: FolderParts = { env, openManifest: (directory) => LmdbManifest.open(env.disk, directory) };
  if (values['dry-run'] === true) {
    const sink = new CountingSink(env.clock, request.tell);
    const imported = await importNowhere(parts, sink, request);
    endLine();
    for (const line of sink.lines()) console.log(line);
    return report(imported, 'could be written');
  }
  if (to !== undefined) {
    const address = serverAt(to, values, { disk: env.disk, password: process.env['KVORUM_AUTH'] });
    const server = await RemoteServer.connect(env.network, address);
    await server.allowReordering();
    try {
      return report(await importIntoServer(parts, server, request), `written to ${formatHostPort(address)}`);
    } finally {
      server.close();
    }
  }
  const directory = resolve(values.dir ?? 'data');
  return report(await intoLocked(parts, directory, request), `written to ${directory}`);
}

async function runExport(args: readonly string[], env: Env): Promise<number> {
  const { values, positionals } = parseLine(args, exportFlags);
  if (values.help === true) {
    console.log(exportHelp);
    return exitCode.FINE;
  }
  const [file, ...more] = positionals;
  if (file === undefined || more.length > 0) throw new LineMistake('specify one file to write');
  const from = serverNamed(values, '--from', values.from);
  if (values.dir !== undefined && from !== undefined)
    throw new LineMistake('--dir and --server (or --from) are mutually exclusive');
  const format = values.for === undefined ? undefined : formatsByName[values.for];
  if (values.for !== undefined && format === undefined) {
    throw new LineMistake(`--for ${values.for}: use one of ${Object.keys(formatsByName).join(', ')}`);
  }
  const path = resolve(file);
  if (env.disk.exists(path) && values.replace !== true) throw new Error(`${path} exists: see --replace`);
  const say = new TransferProgress({
    clock: env.clock,
    totalBytes: 0,
    keys: () => keys,
    say: sayProgress,
    everyMs: everyMs(),
  });
  let keys = 0;
  const options: Omit<ExportOptions, 'disk'> = {
    path,
    format,
    what: values.functions === true ? 'functions' : 'everything',
    dropsSiblings: values['newest-sibling'] === true,
    acceptsPart: values.partial === true,
    about: aboutFile(env.clock.wallMs(), readVersion(env.disk)),
    tell: tellLine,
    advance(seen, bytes) {
      keys = seen;
      say.advance(bytes - say.doneBytes);
    },
  };
  const exported = await (from === undefined
    ? exportLocked(
        { env, openManifest: (directory) => LmdbManifest.open(env.disk, directory) },
        resolve(values.dir ?? 'data'),
        options,
      )
    : exportServer(env, serverAt(from, values, { disk: env.disk, password: process.env['KVORUM_AUTH'] }), options));
  endLine();
  console.log(`${exported.keys.toLocaleString('en')} keys, ${bytesText(exported.bytes)}, in ${path}`);
  return exported.notWhole === 0 ? exitCode.FINE : exitCode.PROBLEMS;
}

/** Read-only data, such as a checkpoint or a backup, needs no lock. */
async function exportLocked(
  parts: FolderParts,
  directory: string,
  options: Omit<ExportOptions, 'disk'>,
): Promise<Exported> {
  const { disk } = parts.env;
  if (stateOfFolder(disk, directory) !== 'data') throw new Error(`${directory} contains no Kvorum data`);
  const lock = disk.exists(`${directory}/kvorum.lock`) ? await lockDirectory(directory) : undefined;
  try {
    return await exportFolder(parts, directory, options);
  } finally {
    lock?.release();
  }
}

async function exportServer(env: Env, address: ServerAddress, options: Omit<ExportOptions, 'disk'>): Promise<Exported> {
  const server = await RemoteDataset.open(env.network, address);
  const half = `${options.path}.half`;
  if (env.disk.exists(half)) env.disk.unlink(half);
  try {
    const libraries = await server.libraries(server.hasLibraries).catch((error: unknown) => {
      if (options.acceptsPart && messageOf(error).startsWith('NOPERM')) return [];
      options.tell(`the functions are left out: ${messageOf(error)}; see --partial`);
      return undefined;
    });
    const nowMs = (): number => env.clock.wallMs();
    const exported = await exportRows(libraries ?? [], (take) => server.eachRow(nowMs, take), {
      ...options,
      disk: env.disk,
      path: half,
    });
    env.disk.rename(half, options.path);
    return { ...exported, notWhole: exported.notWhole + Number(libraries === undefined) };
  } finally {
    server.close();
    if (env.disk.exists(half)) env.disk.unlink(half);
  }
}

async function runCompare(args: readonly string[], env: Env): Promise<number> {
  const { values, positionals } = parseLine(args, compareFlags);
  if (values.help === true) {
    console.log(compareHelp);
    return exitCode.FINE;
  }
  const [from, to] = sourceAndTarget(values, positionals);
  const asked = { sample: positiveInteger('--sample', values.sample), filter: filterOf(values) ?? EVERYTHING };
  const context = { disk: env.disk, password: process.env['KVORUM_AUTH'] };
  const addresses = [serverAt(from, sourceValues(values), context), serverAt(to, values, context)];
  const opened: RemoteDataset[] = [];
  try {
    for (const address of addresses) {
      const dataset = await RemoteDataset.open(env.network, address);
      opened.push(dataset);
      const masters = dataset.shards.map(formatHostPort).join(', ');
      if (dataset.isCluster) tellLine(`${formatHostPort(address)} belongs to a cluster with the masters ${masters}`);
    }
    const [source, target] = opened as [RemoteDataset, RemoteDataset];
    const progress = throttledProgress(env);
    const advance = (keys: number): void => progress(`comparing: ${keys.toLocaleString('en')} keys`);
    const compared = await compareServers({ ...asked, source, target, env, tell: tellLine, advance });
    tellLine(summaryOf(compared, asked));
    return compared.different === 0 ? exitCode.FINE : exitCode.PROBLEMS;
  } finally {
    for (const dataset of opened) dataset.close();
  }
}

async function runCutoverHere(args: readonly string[], env: Env): Promise<number> {
  const interrupted = new AbortController();
  // A signal, a lost terminal or a closed pipe must not leave the source closed. A second signal ends the program.
  abortOnStopSignals(['SIGINT', 'SIGTERM', 'SIGHUP'], interrupted);
  for (const stream of [process.stdout, process.stderr]) stream.on('error', () => interrupted.abort());
  await runCutover(args, {
    env,
    disk: env.disk,
    password: process.env['KVORUM_AUTH'],
    print: tellLine,
    printHelp: (text) => console.log(text),
    progress: throttledProgress(env),
    signal: interrupted.signal,
  });
  return exitCode.FINE;
}

async function intoLocked(parts: FolderParts, directory: string, request: ImportRequest): Promise<Imported> {
  parts.env.disk.makeDirectory(directory);
  let lock: Awaited<ReturnType<typeof lockDirectory>>;
  try {
    lock = await lockDirectory(directory);
  } catch (error) {
    if (!(error instanceof DirectoryInUse)) throw error;
    throw new Error(`${error.message}; to import into a running server, use --server HOST:PORT`, { cause: error });
  }
  try {
    return await importIntoFolder(parts, directory, request);
  } finally {
    lock?.release();
  }
}

function report({ counts, seconds, commands, refused }: Imported, what: string): number {
  endLine();
  const { written, kept, expired, leftOut, libraries, indexes, highestDatabase } = counts;
  const rate = seconds > 1 ? ` in ${seconds.toFixed(1)} s` : '';
  console.log(`${written.toLocaleString('en')} keys ${what}${rate}`);
  if (libraries > 0) console.log(`${libraries} function libraries`);
  if (indexes > 0) console.log(`${indexes} search indexes`);
  if (commands > 0)
    console.log(`${commands.toLocaleString('en')} commands of the append-only file, of which ${refused} were refused`);
  if (expired > 0) console.log(`${expired.toLocaleString('en')} keys had expired`);
  if (kept > 0) console.log(`${kept.toLocaleString('en')} keys already existed and were kept: see --replace`);
  if (leftOut > 0) console.log(`${leftOut.toLocaleString('en')} items were not imported, or only in part: see above`);
  if (highestDatabase >= USUAL_DATABASES) {
    console.log(`database ${highestDatabase} has keys: the server needs databases ${highestDatabase + 1} to show them`);
  }
  return kept + leftOut + refused === 0 ? exitCode.FINE : exitCode.PROBLEMS;
}

let isLineOpen = false;

function everyMs(): number {
  return process.stderr.isTTY ? TERMINAL_MS : FILE_MS;
}

function tellLine(what: string): void {
  endLine();
  console.log(oneLine(what));
}

/** Shows one of the lines that it is given every `everyMs()`. */
function throttledProgress({ clock }: Env): (line: string) => void {
  let shownMs = monotonicMs(clock);
  return (line) => {
    if (monotonicMs(clock) - shownMs < everyMs()) return;
    shownMs = monotonicMs(clock);
    sayProgress(oneLine(line));
  };
}

function sayProgress(line: string): void {
  if (!process.stderr.isTTY) {
    console.error(line);
    return;
  }
  process.stderr.write(`\r\x1b[K${line}`);
  isLineOpen = true;
}

function endLine(): void {
  if (isLineOpen) process.stderr.write('\r\x1b[K');
  isLineOpen = false;
}
