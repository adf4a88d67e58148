/** The command line `kvorum changes`. */

import { isUtf8 } from 'node:buffer';
import { retryMs } from '../background/retry.ts';
import { changePages } from '../client/changes.ts';
import { bytesOf } from '../client/replies.ts';
import { SLOT_COUNT } from '../schema/slot.ts';
import { readText, replaceFile } from '../config/config-file.ts';
import { messageOf, type Network, sleep, type Timers } from '../env/env.ts';
import { RemoteError } from '../migration/remote-server.ts';
import { oneLine } from '../util/one-line.ts';
import type { Address } from './address.ts';
import { inTime, type Login, ServerClient } from './ask-server.ts';
import {
  addressOf,
  DEFAULT_SERVER,
  LineMistake,
  loginOf,
  type LoginSources,
  parseLine,
  serverFlags,
  serverHelp,
} from './command-line.ts';
import { exitCode } from './run-tool.ts';

const PATIENCE_MS = 30_000;

/** The exit code after NOCURSOR, on which a script can start over. */
const CURSOR_LOST = 3;

const PASSING_ERROR = /^(?:NOQUORUM|TRYAGAIN|LOADING|BUSY|UNCERTAIN|CLUSTERDOWN|ERR too many requests)\b/;

const changesHelp = `kvorum changes [--server HOST:PORT,…] [--cursor-file FILE] [--prefix TEXT] [--copy] [--values] [options]
    Prints the changes of keys as JSON lines, through the first node that answers (default: ${DEFAULT_SERVER}).
    Turn the feed on first, with KV.POLICY SET prefix CHANGES.

--cursor-file FILE  continues from the cursor in this file, and stores the next one after printing
--prefix TEXT       follows the keys that begin with this; default: all keys
--part K/N          follows share K of N of the slots, so that N consumers can divide the work
--copy              begins with the keys that exist already
--values            adds the new values; bytes that are not UTF-8 appear as {"base64": …}
--no-follow         exits when it has caught up, instead of waiting for more

${serverHelp}

Exit codes: 0 caught up or interrupted, 1 failure, 2 wrong command line, ${CURSOR_LOST} the cursor is no longer valid.`;

const flags = {
  help: { type: 'boolean', short: 'h' },
  ...serverFlags,
  'cursor-file': { type: 'string' },
  prefix: { type: 'string' },
  part: { type: 'string' },
  copy: { type: 'boolean' },
  values: { type: 'boolean' },
  'no-follow': { type: 'boolean' },
} as const;

export interface ChangesParts extends LoginSources {
  readonly network: Network;
  readonly timers: Timers;
  readonly signal: { readonly aborted: boolean };
  /** Resolves when the operating system has the text. */
  write(text: string): Promise<void>;
  printError(text: string): void;
}

/** Returns the exit code of `kvorum changes <argv>`. */
export async function runChanges(argv: readonly string[], parts: ChangesParts): Promise<number> {
  try {
    await printChanges(argv, parts);
    return exitCode.FINE;
  } catch (error) {
    parts.printError(`kvorum changes: ${oneLine(messageOf(error))}`);
    if (error instanceof RemoteError && error.message.startsWith('NOCURSOR')) {
      parts.printError('delete the cursor file and what was built from the changes, and start again with --copy');
      return CURSOR_LOST;
    }
    if (!(error instanceof LineMistake)) return exitCode.PROBLEMS;
    parts.printError('see kvorum changes --help');
    return exitCode.MISTAKE;
  }
}

async function printChanges(argv: readonly string[], parts: ChangesParts): Promise<void> {
  const { values, positionals } = parseLine(argv, flags);
  if (values.help === true) {
    await parts.write(`${changesHelp}\n`);
    return;
  }
  if (positionals.length > 0) throw new LineMistake(`unexpected argument '${positionals[0]}'`);
  const { 'cursor-file': file, prefix = '', part = '1/1' } = values;
  const slots = slotsOf(part);
  const nodes = new AnyNode(parts, (values.server ?? DEFAULT_SERVER).split(',').map(addressOf), loginOf(values, parts));
  const stored =
    file !== undefined && parts.disk.exists(file) ? readText(parts.disk, file, '--cursor-file') : undefined;
  const cursor = stored === undefined ? undefined : cursorIn(stored, { prefix, part });
  const options = {
    cursor,
    prefix,
    slots,
    copy: values.copy,
    values: values.values,
    follow: values['no-follow'] !== true,
    signal: parts.signal,
  };
  try {
    for await (const page of changePages(
      (command, words) => nodes.call([command, ...words.map(String)]),
      jsonOf,
      options,
    )) {
      if (page.changes.length > 0)
        await parts.write(page.changes.map((change) => `${JSON.stringify(change)}\n`).join(''));
      if (file !== undefined)
        replaceFile(parts.disk, file, Buffer.from(`${JSON.stringify({ prefix, part, cursor: page.cursor })}\n`));
    }
  } finally {
    nodes.close();
  }
}

function slotsOf(part: string): [number, number] {
  const [share = 0, shares = 0] = /^(\d+)\/(\d+)$/.exec(part)?.slice(1).map(Number) ?? [];
  if (share < 1 || share > shares || shares > SLOT_COUNT) throw new LineMistake('--part takes a share such as 1/4');
  return [Math.floor(((share - 1) * SLOT_COUNT) / shares), Math.floor((share * SLOT_COUNT) / shares) - 1];
}

function cursorIn(text: string, wanted: { prefix: string; part: string }): string {
  let stored: Partial<Record<'prefix' | 'part' | 'cursor', string>> | null = null;
  try {
    stored = JSON.parse(text.trim()) as typeof stored;
  } catch {
    // It is reported below.
  }
  const { prefix, part, cursor }: Partial<Record<string, string>> = stored ?? {};
  if (typeof cursor !== 'string') throw new Error('the file of --cursor-file exists, but has no cursor');
  if (prefix !== wanted.prefix || part !== wanted.part)
    throw new LineMistake(`the cursor file is for --prefix '${prefix}' --part ${part}`);
  return cursor;
}

function jsonOf(reply: unknown): string | { base64: string } {
  const bytes = bytesOf(reply);
  return isUtf8(bytes) ? bytes.toString() : { base64: bytes.toString('base64') };
}

/** Repeats a request at the next node. Once some node has answered, it waits for the cluster as long as that takes. */
class AnyNode {
  private readonly parts: ChangesParts;
  private readonly addresses: readonly Address[];
  private readonly login: Login;
  private client: ServerClient | undefined = undefined;
  private failures = 0;
  private hasAnswered = false;

  constructor(parts: ChangesParts, addresses: readonly Address[], login: Login) {
    this.parts = parts;
    this.addresses = addresses;
    this.login = login;
  }

  async call(words: readonly string[]): Promise<unknown> {
    const { parts, addresses } = this;
    const reported = new Set<string>();
    for (;;) {
      try {
        const reply = await inTime(parts.timers, PATIENCE_MS, async () =>
          (await this.connected()).callListForBytes(words),
        );
        this.hasAnswered = true;
        return reply;
      } catch (error) {
        this.close();
        const isFinal = error instanceof RemoteError && !PASSING_ERROR.test(error.message);
        if (isFinal || parts.signal.aborted || (++this.failures >= addresses.length && !this.hasAnswered)) throw error;
        const message = oneLine(messageOf(error));
        if (!reported.has(message)) parts.printError(`kvorum changes: ${message}; trying again`);
        reported.add(message);
        await sleep(parts.timers, retryMs.UPKEEP / addresses.length);
      }
    }
  }

  close(): void {
    this.client?.close();
    this.client = undefined;
  }

  private async connected(): Promise<ServerClient> {
    if (this.client !== undefined) return this.client;
    const address = this.addresses[this.failures % this.addresses.length] as Address;
    const client = await ServerClient.connect(this.parts.network, {
      ...address,
      tls: this.login.tls,
      connectMs: PATIENCE_MS / 10,
    });
    this.client = client;
    await client.login(this.login);
    return client;
  }
}
