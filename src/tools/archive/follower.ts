/** Follows one node: it continues the node's track or begins a new one, and copies its bases meanwhile. */

import { retryMs } from '../../background/retry.ts';
import { messageOf, monotonicMs } from '../../env/env.ts';
import { CUT_MS } from '../../keyspace/rows/cut-mark.ts';
import { sum } from '../../util/arrays.ts';
import { bytesText } from '../../util/bytes.ts';
import type { Address } from '../address.ts';
import type { Login } from '../ask-server.ts';
import { keepAll } from '../backup/cluster-backup.ts';
import { TableCopy } from '../backup/copy-tables.ts';
import { NodeConnection, NodeError } from '../backup/node-connection.ts';
import { tablesOf } from '../backup/taken-tables.ts';
import { noProgress } from '../progress.ts';
import type { ArchiveWriter } from './archive-writer.ts';
import type { ArchiverParts } from './archiver-parts.ts';
import type { Base, Catalog, Track } from './catalog.ts';
import type { Checker } from './checker.ts';
import { gapsOf } from './coverage.ts';
import { BrokenTrack, readPage } from './wal-reader.ts';

/** This bounds the size of a segment. */
const PAGES_PER_ROUND = 8;

/** A restore replays the log since a base. A new base is due when that is as large as the last one, within these bounds. */
const MIN_LOG_BYTES = 256 * 2 ** 20;
const MAX_LOG_BYTES = 16 * 2 ** 30;

export interface FollowerOptions {
  readonly parts: ArchiverParts;
  readonly writer: ArchiveWriter;
  readonly checker: Checker;
  /** The name under which the nodes know this process. */
  readonly name: string;
  readonly at: Address;
  readonly login: Login;
  /** Bytes a second for a base; 0: no limit. */
  readonly rate: number;
  readonly baseIntervalMs: number;
  /** Whether a node that has a base may begin to copy a newer one now. */
  mayRenewBase(): boolean;
}

export class Follower {
  readonly connection: NodeConnection;
  /** The node's identity, while this connection is its archiver. */
  node: string | undefined = undefined;
  /** Set from the request for a base until it is stored or has failed. It never rejects. */
  copying: Promise<void> | undefined = undefined;
  private readonly options: FollowerOptions;
  private readonly baseConnection: NodeConnection;
  private nextBaseMs = 0;
  /** The time of the last check that the node has been told of. */
  private reportedCheckMs = 0;

  constructor(options: FollowerOptions) {
    const { parts, at, login } = options;
    this.options = options;
    this.connection = new NodeConnection(parts.env, at, login);
    this.baseConnection = new NodeConnection(parts.env, at, login);
  }

  /** Reads what is new, and resolves to whether there is more. Rejects with an error for the operator. */
  async pull(): Promise<boolean> {
    try {
      const node = (this.node ??= await this.greet());
      const track = openTrackOf(this.options.writer.catalog, node);
      const hasMore = track !== undefined && (await this.read(track));
      return (await this.takeBaseIfDue(node)) || hasMore;
    } catch (error) {
      this.node = undefined;
      this.reportedCheckMs = 0;
      throw error;
    }
  }

  /** Tells the node what has been stored. The next pull notices if it does not answer. */
  async report(stored: Catalog): Promise<void> {
    await Promise.allSettled([this.reportCheck(stored), this.reportWindow(stored)]);
  }

  close(): void {
    this.connection.close();
    this.baseConnection.close();
  }

  /** A node of release 53a3ffc2 refuses this. */
  private async reportCheck({ check: { atMs, lostFiles, lastLossMs } }: Catalog): Promise<void> {
    if (atMs === this.reportedCheckMs) return;
    this.reportedCheckMs = atMs;
    await this.connection.readOnce(['KV.ARCHIVE', 'CHECKED', ...[atMs, lostFiles, lastLossMs].map(String)]);
  }

  private async reportWindow(stored: Catalog): Promise<void> {
    const track = openTrackOf(stored, this.node);
    // The position in a track that has ended since may lie beyond the beginning of the next.
    if (track?.position === undefined || track.id !== openTrackOf(this.options.writer.catalog, this.node)?.id) return;
    const gaps = gapsOf(stored);
    const msOf = (cut = 0): number => cut * CUT_MS;
    const window = [msOf(stored.windows[0]?.from), msOf(stored.windows.at(-1)?.to), gaps.length, msOf(gaps.at(-1)?.to)];
    const numbers = [track.position.wal, track.position.checksumAt, ...window];
    await this.connection.readOnce(['KV.ARCHIVE', 'DONE', ...numbers.map(String)]);
  }

  private async greet(): Promise<string> {
    const { connection } = this;
    const { writer } = this.options;
    const { catalog } = writer;
    const [node, cluster] = (await connection.call('KV.ARCHIVE', 'IDENTIFY').catch((error: unknown) => {
      if (!/unknown command/i.test(messageOf(error))) throw error;
      throw new NodeError(connection.address, 'it runs an older release without archives: upgrade it', true);
    })) as readonly [string, string];
    const isKnown = (): boolean => catalog.tracks.some((track) => track.node === node);
    // A standalone server may become the first node of a cluster.
    if (catalog.cluster === '' ? !isKnown() && catalog.tracks.length > 0 : cluster !== catalog.cluster) {
      const why = `${writer.files.place.name} has the archive of another server or cluster: use a new target`;
      throw new NodeError(connection.address, why, true);
    }
    const wasEmpty = (await connection.call('KV.ARCHIVE', 'START', String(catalog.id), this.options.name)) === 1;
    catalog.cluster = cluster;
    if (!wasEmpty) return node;
    const [wal, sequence] = await this.origin();
    if (isKnown()) return node;
    const cursor = { position: { wal, offset: 0, checksumAt: 0, checksum: 0 }, sequence };
    const base = { cut: 0, wal, sequence, firstSegment: catalog.nextSegment, bytes: 0, logBytes: 0 };
    writer.addTrack(node, connection.address, cursor).bases.push(base);
    return node;
  }

  /** Returns the WAL before which the node had no data, and its first sequence. The first WAL is always such a one. */
  private async origin(): Promise<readonly [number, number]> {
    return (await this.connection.call('KV.ARCHIVE', 'ORIGIN').catch((error: unknown) => {
      if (/unknown subcommand|NOPERM/i.test(messageOf(error))) return [1, 1];
      throw error;
    })) as readonly [number, number];
  }

  private async read(track: Track): Promise<boolean> {
    const { parts, writer } = this.options;
    track.address = this.connection.address;
    try {
      for (let pages = 0; pages < PAGES_PER_ROUND && track.position !== undefined; pages++) {
        const { position, sequence } = track;
        const page = await readPage(this.connection, parts.env.clock, { position, sequence });
        // The track may have been pruned meanwhile, or continued at the node's new address.
        if (track.position !== position) return false;
        writer.addPage(track, page);
        if (!page.hasMore) return false;
      }
      return true;
    } catch (error) {
      if (!(error instanceof BrokenTrack)) throw error;
      track.position = undefined;
      parts.print(`${track.address} needs a new base, because ${error.message}`);
      return false;
    }
  }

  private isBaseDue(track: Track | undefined): boolean {
    const { parts, writer } = this.options;
    const { clock } = parts.env;
    if (parts.signal.aborted || this.copying !== undefined || monotonicMs(clock) < this.nextBaseMs) return false;
    const last = track?.bases.at(-1);
    if (track === undefined || last === undefined) return true;
    // The mark of a base repeats the settings.
    if (last.lastCut !== undefined || writer.catalog.lostSettings.includes(track.mark?.settings ?? '')) return true;
    const isOld =
      clock.wallMs() - (last.cut || (track.spans[0]?.from ?? Infinity)) * CUT_MS > this.options.baseIntervalMs;
    const isLong = track.logBytes - last.logBytes > Math.min(MAX_LOG_BYTES, Math.max(MIN_LOG_BYTES, last.bytes));
    return (isOld || isLong) && this.options.mayRenewBase();
  }

  /** Resolves when the node has taken the snapshot, and to false if none was due. The copy continues. */
  private async takeBaseIfDue(node: string): Promise<boolean> {
    const { parts, writer } = this.options;
    if (!this.isBaseDue(openTrackOf(writer.catalog, node))) return false;
    const taken = this.takeBase(node);
    this.copying = taken
      .then((each) => this.copy(each))
      .catch((error: unknown) => {
        this.nextBaseMs = monotonicMs(parts.env.clock) + 10 * retryMs.OUTAGE;
        if (!parts.signal.aborted) parts.print(`failed to copy a base; will retry: ${messageOf(error)}`);
      })
      .finally(() => (this.copying = undefined));
    await taken;
    return true;
  }

  private async takeBase(node: string): Promise<TakenBase> {
    const { writer } = this.options;
    const reply = await this.connection.call('KV.ARCHIVE', 'BASE');
    const [name, cut, sequence, wal, offset, checksumAt, checksum] = reply as BaseReply;
    const cursor = { position: { wal, offset, checksumAt, checksum }, sequence };
    const track = openTrackOf(writer.catalog, node) ?? writer.addTrack(node, this.connection.address, cursor);
    return {
      name,
      track,
      base: { cut, wal, sequence, firstSegment: writer.catalog.nextSegment, logBytes: track.logBytes },
    };
  }

  private async copy({ name, track, base }: TakenBase): Promise<void> {
    const { parts, writer, rate } = this.options;
    const { env, print } = parts;
    const taken = { connection: this.baseConnection, name };
    const keeping = keepAll([taken], env.timers);
    try {
      await writer.sweeper.tablesRemoved;
      const copy = new TableCopy({ ...env, print, progress: noProgress, rate }, writer.files.place);
      const [copied] = await copy.run([await tablesOf(taken)]);
      if (copied === undefined) throw new Error(`${track.address} has not sent all its SSTables`);
      const list = `${track.id}-${base.wal}-${writer.name}`;
      await writer.files.writeTables(list, copied.tables);
      const bytes = sum(copied.tables.map((table) => table.bytes));
      await this.options.checker.admit(track, { ...base, list, bytes });
      print(`base of ${track.address}: ${bytesText(bytes)}, ${bytesText(copy.sentBytes)} sent`);
    } finally {
      keeping.cancel();
    }
  }
}

type BaseReply = readonly [string, number, number, number, number, number, number];

interface TakenBase {
  /** The name of the snapshot at the node. */
  readonly name: string;
  readonly track: Track;
  readonly base: Omit<Base, 'list' | 'bytes'>;
}

function openTrackOf({ tracks }: Catalog, node: string | undefined): Track | undefined {
  return tracks.find((track) => track.node === node && track.position !== undefined);
}
