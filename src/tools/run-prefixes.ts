/** The command line `kvorum prefixes`. */

import { messageOf, monotonicMs, sleep } from '../env/env.ts';
import { bytesText, textOf } from '../util/bytes.ts';
import { oneLine } from '../util/one-line.ts';
import { type Branch, childrenOf, PrefixTree } from '../util/prefix-tree.ts';
import { inTime, ServerClient } from './ask-server.ts';
import {
  addressOf,
  DEFAULT_SERVER,
  LineMistake,
  loginOf,
  parseLine,
  positiveInteger,
  serverFlags,
  serverHelp,
  serverNamed,
} from './command-line.ts';
import { exitCode } from './run-tool.ts';
import type { StatusParts } from './status/run-status.ts';

const DEFAULT_SAMPLES = 10_000;
const DEFAULT_SECONDS = 10;
const KEYS_PER_STEP = 200;
const PATIENCE_MS = 30_000;

/** A prefix is shown if it has this share of the bytes or of their growth. */
const SHOWN_SHARE = 0.01;

const prefixesHelp = `kvorum prefixes [[--server] HOST:PORT] [--db N] [--separator TEXT] [--samples N] [--seconds N] [options]
    Estimates the keys, the bytes and the growth under each key prefix, from two samples that it takes through one node
    (default: ${DEFAULT_SERVER}). Prints those with at least 1 % of the bytes or of the growth, the largest first.

--db N            default: 0
--separator TEXT  what ends a prefix; default: a colon
--samples N       the keys in each sample; default: ${DEFAULT_SAMPLES}
--seconds N       the pause between the samples; default: ${DEFAULT_SECONDS}

${serverHelp}

Exit codes: 0 done, 1 the server has failed or refused, 2 wrong command line.`;

const flags = {
  help: { type: 'boolean', short: 'h' },
  ...serverFlags,
  db: { type: 'string' },
  separator: { type: 'string' },
  samples: { type: 'string' },
  seconds: { type: 'string' },
} as const;

type PrefixesLine = ReturnType<typeof parse>;

/** Returns the exit code of `kvorum prefixes <argv>`. */
export async function runPrefixes(argv: readonly string[], parts: StatusParts): Promise<number> {
  try {
    const line = parse(argv, parts);
    parts.print(line.help ? prefixesHelp : await measure(line, parts));
    return exitCode.FINE;
  } catch (error) {
    parts.printError(`kvorum prefixes: ${oneLine(messageOf(error))}`);
    if (!(error instanceof LineMistake)) return exitCode.PROBLEMS;
    parts.printError('see kvorum prefixes --help');
    return exitCode.MISTAKE;
  }
}

/** Throws `LineMistake`. */
function parse(argv: readonly string[], parts: StatusParts) {
  const { values, positionals } = parseLine(argv, flags);
  const { db = '0', separator = ':' } = values;
  if (positionals.length > 1) throw new LineMistake('one address is enough: that node scans the whole cluster');
  if (!/^\d+$/.test(db)) throw new LineMistake('--db takes the number of a database');
  if (separator === '') throw new LineMistake('--separator takes at least one character');
  return {
    help: values.help === true,
    address: addressOf(serverNamed(values, 'HOST:PORT', positionals[0]) ?? DEFAULT_SERVER),
    login: loginOf(values, parts),
    db,
    separator,
    samples: positiveInteger('--samples', values.samples) ?? DEFAULT_SAMPLES,
    seconds: positiveInteger('--seconds', values.seconds) ?? DEFAULT_SECONDS,
  };
}

async function measure(line: PrefixesLine, parts: StatusParts): Promise<string> {
  const earlier = await sample(line, parts);
  await sleep(parts.timers, line.seconds * 1000);
  return tableOf(await sample(line, parts), earlier);
}

async function sample(line: PrefixesLine, { network, timers, clock }: StatusParts): Promise<PrefixTree> {
  const server = await ServerClient.connect(network, { ...line.address, tls: line.login.tls, connectMs: PATIENCE_MS });
  const tree = new PrefixTree(line.separator);
  try {
    await inTime(timers, PATIENCE_MS, async () => {
      await server.login(line.login);
      if (line.db !== '0') await server.call('SELECT', line.db);
      tree.total = { keys: Number(await server.call('DBSIZE')), atMs: monotonicMs(clock) };
    });
    let cursor = '0';
    do cursor = await inTime(timers, PATIENCE_MS, () => scanStep(server, cursor, tree));
    while (cursor !== '0' && tree.root.keys < line.samples);
    if (cursor === '0') tree.total = { ...tree.total, keys: tree.root.keys };
    return tree;
  } finally {
    server.close();
  }
}

/** Returns the next cursor. */
async function scanStep(server: ServerClient, cursor: string, tree: PrefixTree): Promise<string> {
  const reply = await server.callForBytes('SCAN', cursor, 'COUNT', String(KEYS_PER_STEP));
  const [next, keys] = reply as readonly [Uint8Array, readonly Uint8Array[]];
  const sizes = await Promise.all(keys.map((key) => server.call('MEMORY', 'USAGE', key)));
  for (const [i, key] of keys.entries()) tree.add(textOf(key), Number(sizes[i]));
  return textOf(next);
}

function tableOf(tree: PrefixTree, earlier: PrefixTree): string {
  const { root } = tree;
  const growthOf = (branch: Branch): number => Math.round(tree.growthOf(branch, earlier));
  const allGrowth = childrenOf(root).reduce((sum, branch) => sum + Math.abs(growthOf(branch)), 0);
  const isShown = (branch: Branch): boolean =>
    branch.bytes >= SHOWN_SHARE * root.bytes || Math.abs(growthOf(branch)) > SHOWN_SHARE * allGrowth;
  const rowOf = (...cells: readonly [string, string, string, string]): string =>
    `${cells[0].padStart(14)}${cells[1].padStart(12)}${cells[2].padStart(15)}  ${oneLine(cells[3])}`;
  const linesOf = (branch: Branch, indent: string): string[] => [
    rowOf(
      Math.round(tree.estimate(branch.keys)).toLocaleString('en'),
      bytesText(Math.round(tree.estimate(branch.bytes))),
      `${growthOf(branch) < 0 ? '-' : '+'}${bytesText(Math.abs(growthOf(branch)))}/s`,
      branch === root ? '(all keys)' : indent + branch.prefix,
    ),
    ...childrenOf(branch)
      .filter(isShown)
      .flatMap((child) => linesOf(child, `${indent}  `)),
  ];
  return [rowOf('KEYS', 'BYTES', 'GROWTH', 'PREFIX'), ...linesOf(root, '')].join('\n');
}
