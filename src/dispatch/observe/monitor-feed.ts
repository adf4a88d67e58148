/** Clients in MONITOR: each gets a line for every command that runs. */

import { latin1 } from '../../util/bytes.ts';
import type { Args } from '../../commands/args.ts';
import type { AnyCommand, Client } from '../client.ts';
import type { ClientConnection } from '../client-connection.ts';
import type { RenamedCommands } from '../renamed-commands.ts';
import { hiddenWords } from './hidden-words.ts';
import { SimpleString } from '../../commands/reply.ts';

export class MonitorFeed {
  /** Sends a line to each other member that has a client in MONITOR for the whole cluster. */
  readonly members = new Map<string, (line: string) => void>();
  private readonly watchers = new Set<Client>();
  private readonly server: { readonly renamed: RenamedCommands | undefined };

  constructor(server: MonitorFeed['server']) {
    this.server = server;
  }

  /** Checked before each command, so that nothing is done if no client is in MONITOR. */
  get active(): boolean {
    return this.watchers.size + this.members.size > 0;
  }

  add(client: Client): void {
    client.monitor = true;
    client.noteFeeds();
    this.watchers.add(client);
  }

  remove(client: Client): void {
    if (!this.watchers.delete(client)) return;
    client.monitor = false;
    client.noteFeeds();
  }

  /** Sends the line to every watcher. `timeUs` since 1970. */
  show(client: MonitoredClient, args: Args, timeUs: number): void {
    this.send(monitorLine(client, args, timeUs, this.server.renamed));
  }

  send(text: string): void {
    for (const send of this.members.values()) send(text);
    const line = new SimpleString(text);
    for (const watcher of this.watchers) watcher.connection.push(line);
  }
}

export function isMonitored({ flags }: AnyCommand): boolean {
  return !flags.includes('skip_monitor') && !flags.includes('admin');
}

/** What MONITOR shows of the client that sent a command. */
interface MonitoredClient extends Pick<Client, 'database'> {
  readonly connection: Pick<ClientConnection, 'peer'>;
}

/** `1339518083.107412 [0 127.0.0.1:60866] "set" "k" "v"`. */
export function monitorLine(client: MonitoredClient, args: Args, timeUs: number, renamed?: RenamedCommands): string {
  const hidden = hiddenWords(args, renamed);
  const seconds = Math.floor(timeUs / 1_000_000);
  const micros = String(Math.floor(timeUs % 1_000_000)).padStart(6, '0');
  let line = `${seconds}.${micros} [${client.database} ${client.connection.peer}]`;
  for (let i = 0; i < args.count; i++) {
    line += hidden.has(i) ? ' "(redacted)"' : ` ${quoted(args.at(i))}`;
  }
  return line;
}

const ESCAPES: Readonly<Record<string, string>> = {
  '"': '\\"',
  '\\': '\\\\',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
  '\u0007': '\\a',
  '\b': '\\b',
};

/** An argument in double quotes, with escapes for what is not printable ASCII. */
export function quoted(word: Uint8Array): string {
  const escaped = latin1(word).replace(/[^ !#-[\]-~]/g, (character) => {
    return ESCAPES[character] ?? `\\x${character.charCodeAt(0).toString(16).padStart(2, '0')}`;
  });
  return `"${escaped}"`;
}
