/**
 * What one master has sent since a synchronization began: an RDB file, and the commands after it. Both wait on disk, so
 * receiving never waits for applying.
 */

import { join } from 'node:path';
import { latin1 } from '../../util/bytes.ts';
import type { Disk, DiskFile } from '../../env/env.ts';
import { AofReader } from '../../rdb/aof-reader.ts';
import { FileWindow } from '../../rdb/file-window.ts';
import type { StreamPlace } from './source-connection.ts';
import { Spool } from './spool.ts';

/** A larger transaction is applied in pieces: it would not fit into one transaction of a cluster, or into memory. */
const MAX_TRANSACTION_COMMANDS = 10_000;
const MAX_TRANSACTION_BYTES = 8 * 2 ** 20;

const RESTORE = Buffer.from('RESTORE');

export interface SourceCommand {
  /** In upper case. */
  readonly name: string;
  readonly database: number;
  readonly words: readonly Uint8Array[];
  /** An error reply which only means that the command has been applied before. */
  readonly harmlessError?: string;
}

/** A place in a stream, with the database that is selected there: after +CONTINUE the source does not repeat SELECT. */
export interface AppliedPlace extends StreamPlace {
  readonly database: number;
}

export class ReceivedStream {
  /** The replication ID. It changes when the source fails over. */
  id: string;
  /** The database of the next command, unless a SELECT comes first. */
  database = 0;
  /** The length of the RDB file; undefined until all of it is here. */
  fileBytes: number | undefined = undefined;
  /** Bytes of the RDB file that were loaded. */
  loadedBytes = 0;
  /** The local data contains the RDB file, so the commands may be applied. */
  isLoaded = false;
  /** Everything up to this offset is applied. */
  applied: number;
  readonly path: string;
  private readonly disk: Disk;
  private readonly base: number;
  private readonly spool: Spool;
  private readonly window = new FileWindow(2 ** 18);
  private readonly reader = new AofReader(this.window);
  /** The offset behind the last command or whole transaction that `next` has consumed, and the database there. */
  private taken: { offset: number; database: number };
  private appliedDatabase = 0;
  /** The commands since MULTI; undefined outside a transaction. */
  private transaction: SourceCommand[] | undefined = undefined;
  private transactionBytes = 0;
  /** A piece of the open transaction has been handed out. */
  private isSplit = false;

  constructor(disk: Disk, directory: string, name: string, { id, offset }: StreamPlace) {
    this.disk = disk;
    this.path = join(directory, `${name}.rdb`);
    this.spool = new Spool(disk, directory, name);
    this.id = id;
    this.base = this.applied = offset;
    this.taken = { offset, database: 0 };
  }

  get received(): number {
    return this.base + this.spool.written;
  }

  /** Where a later run can resume; undefined if the local data is not at a boundary between commands. */
  get place(): AppliedPlace | undefined {
    if (!this.isLoaded || this.isSplit || this.applied !== this.taken.offset) return undefined;
    return { id: this.id, offset: this.applied, database: this.appliedDatabase };
  }

  createFile(): DiskFile {
    if (this.disk.exists(this.path)) this.disk.unlink(this.path);
    return this.disk.open(this.path, 'create');
  }

  /** The local data now contains everything before the stream, whose commands begin in `database`. */
  loaded(database: number): void {
    this.isLoaded = true;
    this.database = this.taken.database = this.appliedDatabase = database;
    this.removeFile();
  }

  /** Throws `DiskError`. */
  append(bytes: Uint8Array): void {
    this.spool.append(bytes);
  }

  /**
   * The next command, or all commands of the next transaction; undefined until more has been received. The words are valid
   * until the next call. Throws if the stream is damaged.
   */
  next(): readonly SourceCommand[] | undefined {
    const { reader, spool, window } = this;
    for (;;) {
      const words = reader.next();
      if (words === undefined) {
        if (spool.read === spool.written) return undefined;
        window.filled(spool.take(window.room()));
        continue;
      }
      const commands = this.take(words);
      if (this.transaction === undefined) {
        this.taken.offset = this.base + window.position;
        this.taken.database = this.database;
      }
      if (commands !== undefined) return commands;
    }
  }

  /** Everything that `next` has returned is applied. */
  markApplied(): void {
    this.applied = this.taken.offset;
    this.appliedDatabase = this.taken.database;
  }

  close(): void {
    this.spool.close();
    this.removeFile();
  }

  private removeFile(): void {
    if (this.disk.exists(this.path)) this.disk.unlink(this.path);
  }

  private take(words: Uint8Array[]): readonly SourceCommand[] | undefined {
    let name = latin1(words[0] ?? new Uint8Array(0)).toUpperCase();
    const { transaction, database } = this;
    switch (name) {
      case 'PING':
        return undefined;
      case 'SELECT':
        this.database = Number(latin1(words[1] ?? new Uint8Array(0)));
        return undefined;
      case 'MULTI':
        this.transaction = [];
        this.transactionBytes = 0;
        return undefined;
      case 'EXEC':
        this.transaction = undefined;
        this.isSplit = false;
        return transaction;
      case 'RESTORE-ASKING':
        // MIGRATE sends this form between the masters of a Redis Cluster.
        name = 'RESTORE';
        words[0] = RESTORE;
        break;
      case 'LSET':
        if (words[2] !== undefined) words[2] = effectiveIndex(words[2]);
        break;
      default:
    }
    if (transaction === undefined) return [{ name, database, words }];
    transaction.push({ name, database, words: words.map((word) => word.slice()) });
    for (const word of words) this.transactionBytes += word.length;
    if (transaction.length < MAX_TRANSACTION_COMMANDS && this.transactionBytes < MAX_TRANSACTION_BYTES)
      return undefined;
    this.transaction = [];
    this.transactionBytes = 0;
    this.isSplit = true;
    return transaction;
  }
}

/** Redis 8 and Valkey use only the lower 32 bits of the index of LSET, and replicate it as the client sent it. */
function effectiveIndex(word: Uint8Array): Uint8Array {
  const text = latin1(word);
  return /^-?\d{10,}$/.test(text) ? Buffer.from(String(BigInt.asIntN(32, BigInt(text)))) : word;
}
