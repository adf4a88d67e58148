/** What users were refused, for ACL LOG: the newest first; a repetition within a minute only counts up. */

import type { Denial } from './acl-user.ts';
import type { Client } from '../client.ts';
import { clientLine, type ListingServer } from '../client-list.ts';
import type { Config } from '../../config/config.ts';
import { DecimalReply, MapReply, type Reply } from '../../commands/reply.ts';
import { reportsAtLeast } from '../../commands/reported-version.ts';

/** After this time a repetition gets an entry of its own. */
const SAME_MS = 60_000;

interface Entry {
  readonly id: number;
  count: number;
  readonly reason: Denial['reason'] | 'auth';
  readonly context: 'toplevel' | 'multi' | 'lua';
  readonly object: string;
  readonly username: string;
  readonly createdMs: number;
  atMs: number;
  client: string;
}

/** What it needs of the server. */
interface LoggingServer extends ListingServer {
  readonly config: Config;
}

export class AclLog {
  private entries: Entry[] = [];
  private nextId = 0;
  private readonly server: LoggingServer;

  constructor(server: LoggingServer) {
    this.server = server;
  }

  add(client: Client, nowMs: number, what: Pick<Entry, 'reason' | 'context' | 'object' | 'username'>): void {
    const { reason, context, object, username } = what;
    const line = clientLine(this.server, client);
    const known = this.entries.find(
      (each) =>
        each.reason === reason &&
        each.context === context &&
        each.object === object &&
        each.username === username &&
        nowMs - each.atMs <= SAME_MS,
    );
    if (known !== undefined) {
      known.count++;
      known.atMs = nowMs;
      known.client = line;
      this.entries = [known, ...this.entries.filter((each) => each !== known)];
      return;
    }
    const entry = { id: this.nextId++, count: 1, ...what, createdMs: nowMs, atMs: nowMs, client: line };
    this.entries = [entry, ...this.entries].slice(0, this.server.config.get('acllog-max-len'));
  }

  reset(): void {
    this.entries = [];
  }

  list(count: number, nowMs: number): Reply {
    return this.entries
      .slice(0, count)
      .map(
        (each) =>
          new MapReply([
            ['count', each.count],
            ['reason', each.reason],
            ['context', each.context],
            ['object', each.object],
            ['username', each.username],
            ['age-seconds', new DecimalReply(String((nowMs - each.atMs) / 1000))],
            ['client-info', each.client],
            ...(reportsAtLeast(this.server, 7, 2) ? identityOf(each) : []),
          ]),
      );
  }
}

function identityOf({ id, createdMs, atMs }: Entry): [string, Reply][] {
  return [
    ['entry-id', id],
    ['timestamp-created', createdMs],
    ['timestamp-last-updated', atMs],
  ];
}
