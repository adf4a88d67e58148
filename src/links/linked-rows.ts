/**
 * What a link does with the rows of its own centre. Each operation is a command on one key
 * (links/crdt/link-commands.ts), which runs at `quorum` in a cluster. No method rejects.
 */

import { bytesOf, latin1 } from '../util/bytes.ts';
import { Args } from '../commands/args.ts';
import { RELEASED } from './crdt/link-commands.ts';
import { sealLinkedRow } from './crdt/local-changes.ts';
import type { Part } from './crdt/parts.ts';
import { ErrorReply, type Reply } from '../commands/reply.ts';
import { isStorageError } from '../engine/engine-error.ts';
import { Found, lookup } from '../engine/store.ts';
import type { Env } from '../env/env.ts';
import { linkHeaderOf } from '../keyspace/linked/link-header.ts';
import { readUnsentKey } from '../keyspace/linked/link-index.ts';
import type { CentreId } from '../keyspace/rows/centre.ts';
import { Head, readHead, rowType } from '../keyspace/rows/head.ts';
import { type Keyspace, LINKED_ROW_SEALER } from '../keyspace/rows/keyspace.ts';
import { databaseOfHead, keyOfHead, slotOfHead } from '../keyspace/rows/row-key.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { encodeRowState } from '../keyspace/state/row-state.ts';
import type { Ledger } from '../repl/eventual/ledger.ts';
import type { Client, DataServer } from '../dispatch/client.ts';
import type { SharedRows } from '../dispatch/cluster/shared-rows.ts';
import { standInFor } from '../dispatch/no-connection.ts';
import { LinkSweeper } from './link-sweeper.ts';
import { type LocalRunner, LOCAL_RUNNER } from '../dispatch/local-runner.ts';

export type { Part };

export type MergeOutcome = { readonly conflicts: number } | { readonly refused: string };

/** What it needs of the server. */
interface LinkingServer extends DataServer {
  readonly ledger: Ledger;
  readonly env: Env;
  readonly keyspace: Keyspace;
  readonly rows: SharedRows | undefined;
}

/** Each conflict in the reply of a merge has a field, a value, a stamp and a centre. */
const CONFLICT_WORDS = 4;

export class LinkedRows {
  private readonly runner: () => LocalRunner;
  readonly sweeper: LinkSweeper;
  private readonly server: LinkingServer;
  /** By logical database. */
  private readonly standIns = new Map<number, Client>();

  constructor(server: LinkingServer) {
    this.server = server;
    this.sweeper = new LinkSweeper(server.keyspace, (row) => this.tidy(row));
    this.runner = server.keyspace.hooks.later(LOCAL_RUNNER);
    server.keyspace.hooks.provide(LINKED_ROW_SEALER, sealLinkedRow);
  }

  /** Returns the next part that the peer lacks, `clean` if there is none, or undefined if the row cannot be read now. */
  async read(row: RowName, peer: CentreId): Promise<Part | 'clean' | undefined> {
    const reply = await this.run('kv.linkread', row, String(peer));
    if (reply === RELEASED) return (await this.clear(row, peer, 'always')) ? 'clean' : undefined;
    if (!Array.isArray(reply)) return reply === null ? 'clean' : undefined;
    const [payload, receipt, isLast] = reply as [Uint8Array, Uint8Array, number];
    return { payload, receipt, isLast: isLast === 1 };
  }

  /** Merges a part, and resolves when a majority has it. The values that lose go to this node's ledger. */
  async merge(row: RowName, payload: Uint8Array, sender: { from: CentreId; agreed: number }): Promise<MergeOutcome> {
    const reply = await this.run('kv.linkwrite', row, 'MERGE', String(sender.from), String(sender.agreed), payload);
    if (!Array.isArray(reply)) return { refused: reply instanceof ErrorReply ? reply.message : 'no reply' };
    const [conflicts, ...described] = reply as [number, ...Reply[]];
    for (let i = 0; i < described.length; i += CONFLICT_WORDS) this.record(row, described.slice(i, i + CONFLICT_WORDS));
    return { conflicts };
  }

  /** Records that the peer has the part with this receipt. With `always`, it drops the mark whatever is unsent. */
  async clear(row: RowName, peer: CentreId, receipt: Uint8Array | 'always'): Promise<boolean> {
    const words = receipt === 'always' ? [String(peer)] : [String(peer), receipt];
    return !((await this.run('kv.linkwrite', row, 'CONFIRM', ...words)) instanceof ErrorReply);
  }

  /** Marks the whole row as unsent. A key that was written before its policy is converted first. */
  async mark(row: RowName, peer: CentreId): Promise<boolean> {
    return !((await this.run('kv.linkwrite', row, 'MARK', String(peer))) instanceof ErrorReply);
  }

  /** Does a slice of the row's background work. Returns false if there was none, or if it has failed. */
  async tidy(row: RowName): Promise<boolean> {
    return (await this.run('kv.linkwrite', row, 'TIDY')) === 1;
  }

  /** Deletes an entry of the unsent index unless this node's copy of the row has that mark. Returns true if it did. */
  async dropIfStale(entry: Uint8Array): Promise<boolean> {
    const { keyspace } = this.server;
    const { store } = keyspace;
    const { peer, since, head: key } = readUnsentKey(entry);
    const [found, head] = [new Found(), new Head()];
    try {
      let outcome = store.get(key, key.length, found);
      for (; outcome === lookup.MISS; outcome = store.get(key, key.length, found)) await store.fetch(key);
      if (outcome === lookup.FOUND) readHead(head, found.bytes, found.start, found.end);
      const isFlushed = keyspace.isFlushed(databaseOfHead(key), slotOfHead(key), head.stamp, head.actor);
      if (!isFlushed && linkHeaderOf(head)?.markOf(peer)?.since === since) return false;
      const batch = store.newBatch();
      batch.delete(entry);
      store.write(batch);
      return true;
    } catch (thrown) {
      if (isStorageError(thrown)) return false;
      throw thrown;
    }
  }

  private run(command: string, row: RowName, ...rest: readonly (string | Uint8Array)[]): Promise<Reply> {
    const { server, standIns } = this;
    const head = bytesOf(row);
    const database = server.keyspace.logicalDatabase(databaseOfHead(head));
    let client = standIns.get(database);
    if (client === undefined) standIns.set(database, (client = standInFor(server, { isResp3: false, database })));
    const words = Args.ofList([command, keyOfHead(head), ...rest]);
    return server.rows?.isShared === true ? server.rows.runUncounted(client, words) : this.runner().run(client, words);
  }

  private record(row: RowName, conflict: readonly Reply[]): void {
    const [field, value, stamp, centre] = conflict as [Uint8Array | null, Uint8Array, number, CentreId];
    const version = { stamp, actor: centre };
    this.server.ledger.add({
      row,
      version,
      newer: undefined,
      level: 'link',
      atMs: this.server.env.clock.wallMs(),
      state: encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified: version, value }),
      ...(field === null ? {} : { field: latin1(field) }),
    });
  }
}
