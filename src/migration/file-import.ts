/** Reads the files of a source (source-files.ts) and hands over what is in them. */

import { latin1 } from '../util/bytes.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import { globMatches } from '../util/glob.ts';
import { type Disk, type DiskFile, messageOf } from '../env/env.ts';
import { AofReader } from '../rdb/aof-reader.ts';
import { RdbFileReader, type RdbItem } from '../rdb/file-reader.ts';
import { FileWindow } from '../rdb/file-window.ts';
import type { Format } from '../rdb/format.ts';
import type { SavedDictionary, SavedIndex } from '../rdb/redisearch.ts';
import { SYSTEM_DATABASE } from '../keyspace/rows/row-key.ts';
import { type CommandStream, type Outcome, wordsOf } from './command-stream.ts';
import { bytesOfWords, createCommand, isIndexCommand, laterCommands, translate } from './index-words.ts';
import { rowName, type RowOptions, type RowSink } from './row-sink.ts';
import type { Source, SourceFile } from './source-files.ts';

/** Which rows are wanted. */
export interface RowFilter {
  /** If undefined, all databases are imported. */
  readonly databases: ReadonlySet<number> | undefined;
  /** A pattern as in KEYS, or undefined for all. */
  readonly match: Uint8Array | undefined;
}

export const EVERYTHING: RowFilter = { databases: undefined, match: undefined };

/** What may follow an RDB file without being data: padding, or the 40 characters that end a diskless replication. */
const HARMLESS_END = /^(?:[\da-f]{40})?[\0\s]*$/;

const TOO_HIGH = `Kvorum has only the databases 0 to ${SYSTEM_DATABASE - 1}`;

export interface ImportParts {
  readonly disk: Disk;
  readonly sink: RowSink;
  /** Runs the commands of append-only files. Undefined if they are refused. */
  readonly commands?: CommandStream;
  readonly filter: RowFilter;
  readonly tell: RowOptions['tell'];
  /** Replaces `tell` for search indexes that cannot be read. */
  readonly tellOfSearch?: RowOptions['tell'];
  /** So many bytes more were read. */
  readonly advance: (bytes: number) => void;
}

export class FileImport {
  /** The format of the RDB file that is being read. */
  format: Format | undefined = undefined;
  /** Commands of append-only files that were run, and that replied with an error. */
  commandsRun = 0;
  commandsRefused = 0;
  private readonly parts: ImportParts;

  constructor(parts: ImportParts) {
    this.parts = parts;
  }

  /** Rejects with an error that names file, place and cause; what was read before it is written. */
  async run(source: Source): Promise<void> {
    const { sink } = this.parts;
    if (source.partOf !== undefined)
      this.leaveOut(`the other files that ${source.partOf} lists; import that file instead`);
    for (const [i, file] of source.files.entries()) {
      const isLast = i === source.files.length - 1;
      try {
        await this.readFile(file, source.isAppendOnly, isLast);
      } catch (error) {
        await sink.drain();
        throw new Error(`${file.path}: ${messageOf(error)}`, { cause: error });
      }
    }
    await sink.drain();
  }

  private async readFile({ path, kind }: SourceFile, isAppendOnly: boolean, isLast: boolean): Promise<void> {
    const file = this.parts.disk.open(path, 'read');
    try {
      const input = new Input(file, this.parts.advance);
      if (kind === 'rdb') await this.readRows(input);
      if (kind === 'rdb' && !isAppendOnly) await this.readRest(input);
      else await this.readCommands(input, isLast);
    } finally {
      file.close();
    }
  }

  private async readRows(input: Input): Promise<void> {
    const { sink } = this.parts;
    const reader = new RdbFileReader(input.window);
    for (;;) {
      const item = reader.next();
      this.format = reader.format;
      if (item !== undefined) {
        const busy = this.take(item);
        if (busy !== undefined) await busy;
      } else if (reader.isDone) break;
      else {
        await sink.release();
        await input.fill();
      }
    }
    await sink.release();
  }

  /** Redis ignores whatever follows the checksum. It is reported if it could be data, such as a second file. */
  private async readRest(input: Input): Promise<void> {
    const { window, size } = input;
    const { from, position } = window;
    if (position === size) return;
    while (!window.isEnded) {
      await input.fill();
      if (!HARMLESS_END.test(latin1(from.bytes, from.at, from.end))) {
        this.leaveOut(`${size - position} bytes that follow the end of the RDB data (byte ${position})`);
        return;
      }
      from.at = from.end;
    }
  }

  private leaveOut(what: string, isOfSearch = false): void {
    const { sink, tell, tellOfSearch = tell } = this.parts;
    sink.counts.leftOut++;
    (isOfSearch ? tellOfSearch : tell)(`not imported: ${what}`);
  }

  private async takeIndexes(indexes: readonly SavedIndex[]): Promise<void> {
    for (const index of indexes) await this.parts.sink.index(index);
  }

  private async takeDictionaries(dictionaries: readonly SavedDictionary[]): Promise<void> {
    for (const dictionary of dictionaries) await this.parts.sink.dictionary(dictionary);
  }

  private take(item: RdbItem): Promise<void> | undefined {
    const { sink, filter } = this.parts;
    switch (item.kind) {
      case 'row':
        if (!isWanted(filter, item.database, item.key)) return undefined;
        if (item.database < SYSTEM_DATABASE) return sink.row(item);
        if (item.isFirst) this.leaveOut(`${rowName(item)}, because ${TOO_HIGH}`);
        return undefined;
      case 'library':
        return filter === EVERYTHING ? sink.library(item.code) : undefined;
      case 'indexes':
        return wantsIndexes(filter) ? this.takeIndexes(item.indexes) : undefined;
      case 'dictionaries':
        return filter === EVERYTHING ? this.takeDictionaries(item.dictionaries) : undefined;
      case 'left-out':
        this.leaveOut(item.what, item.isOfSearch);
        return undefined;
      default:
        return undefined;
    }
  }

  private async readCommands(input: Input, isLast: boolean): Promise<void> {
    const { commands } = this.parts;
    const reader = new AofReader(input.window);
    let database = 0;
    // Each file begins in database 0, wherever the one before it ended.
    await commands?.send(database, wordsOf(['PING']), () => {});
    /** Where the transaction began that is not yet complete; −1: there is none. */
    let openAt = -1;
    for (;;) {
      const at = input.window.position;
      const words = reader.next();
      if (words === undefined) {
        if (!input.window.isEnded) {
          await input.fill();
          continue;
        }
        if (openAt >= 0) await this.runCommand(commands, database, [Buffer.from('DISCARD')], at);
        this.noteEnd(input, openAt >= 0 ? openAt : input.window.position, isLast);
        return;
      }
      if (commands === undefined)
        throw new Error('the file continues with append-only commands, which this kind of import cannot apply');
      const name = latin1(words[0] ?? new Uint8Array(0)).toUpperCase();
      if (name === 'SELECT') database = Number(latin1(words[1] ?? new Uint8Array(0)));
      // The commands that follow would change the keys of the previous database.
      if (!(database >= 0 && database < SYSTEM_DATABASE))
        throw new Error(`SELECT ${database} at byte ${at}: ${TOO_HIGH}`);
      if (name === 'MULTI') openAt = at;
      else if (name === 'EXEC') openAt = -1;
      for (const each of isIndexCommand(name) ? this.indexCommands(words) : [words]) {
        await this.runCommand(commands, database, each, at);
      }
    }
  }

  private indexCommands(words: readonly Uint8Array[]): Uint8Array[][] {
    const { sink, tell } = this.parts;
    const differs = (how: string): void => {
      sink.counts.leftOut++;
      tell(how);
    };
    try {
      const change = translate(words, differs);
      if (Array.isArray(change)) return [bytesOfWords(change)];
      return [createCommand(change, differs).with(0, 'FT._CREATEIFNX'), ...laterCommands(change)].map(bytesOfWords);
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      this.leaveOut(`the definition of a search index (${error.message})`);
      return [];
    }
  }

  /** As Redis does, the last file may end in the midst of a command: the server was killed while it wrote. */
  private noteEnd(input: Input, completeTo: number, isLast: boolean): void {
    const { tell, sink } = this.parts;
    const { size } = input;
    if (completeTo === size) return;
    const cause = `the file ends in the middle of a command (byte ${completeTo})`;
    if (!isLast) throw new Error(`${cause}, but it is not the last file`);
    sink.counts.leftOut++;
    tell(`${cause}: its last ${size - completeTo} bytes are ignored, as in Redis`);
  }

  private async runCommand(
    commands: CommandStream | undefined,
    database: number,
    words: readonly Uint8Array[],
    at: number,
  ): Promise<void> {
    this.commandsRun++;
    const name = latin1(words[0] as Uint8Array);
    const key = words[1]?.slice(0, 100);
    const done = ({ error }: Outcome): void => {
      if (error === undefined) return;
      this.commandsRefused++;
      const about = key === undefined ? '' : `, ${rowName({ key, database })}`;
      this.parts.tell(`the command ${name} at byte ${at} was refused: ${error}${about}`);
    };
    // The file has its own SELECT, also within transactions.
    const busy = commands?.send(undefined, words, done);
    if (busy !== undefined) await busy;
  }
}

/** Indexes belong to database 0. */
export function wantsIndexes({ databases }: RowFilter): boolean {
  return databases?.has(0) !== false;
}

export function isWanted({ databases, match }: RowFilter, database: number, key: Uint8Array): boolean {
  return (databases === undefined || databases.has(database)) && (match === undefined || globMatches(match, key));
}

/** A file that is read from its beginning to its end. */
class Input {
  readonly window = new FileWindow();
  readonly size: number;
  private readonly file: DiskFile;
  private readonly advance: (bytes: number) => void;
  private at = 0;

  constructor(file: DiskFile, advance: (bytes: number) => void) {
    this.file = file;
    this.size = file.size();
    this.advance = advance;
  }

  async fill(): Promise<void> {
    const length = await this.file.read(this.window.room(), this.at);
    this.at += length;
    this.advance(length);
    this.window.filled(length);
  }
}
