/**
 * Reads an RDB file of any version of Redis and Valkey, as its bytes come in:
 *
 * ```
 * magic (format.ts) | items | 255 | u64 LE CRC-64 of everything before it, 0: not calculated       (none before version 5)
 *
 * 0 … 32   a key: string, value (value.ts)
 * 107, 242 …   opcodes, of which some say something about the next key: see `opcode`
 * ```
 *
 * A collection that is longer than a part of the window comes in parts, so that memory depends on the limits here and
 * not on what the file announces.
 */

import { DamagedError } from '../util/byte-cursor.ts';
import { equalBytes, latin1 } from '../util/bytes.ts';
import type { FileWindow } from './file-window.ts';
import { type Dialect, type Format, formatOf, formatOfMagic, MAGIC_BYTES, NEWEST } from './format.ts';
import { moduleName, moduleVersion, skipModuleParts } from './foreign.ts';
import { type HashTemplates, isTemplateForm, readTemplate, TEMPLATE_OPCODE } from './hash-templates.ts';
import { KEY_META_OPCODE, skipKeyMeta } from './key-meta.ts';
import { FUNCTION_OPCODE } from './payload.ts';
import { CutError, RdbReader } from './reader.ts';
import {
  DICTIONARY_MODULE,
  readDictionaries,
  readIndexes,
  type SavedDictionary,
  type SavedIndex,
  SEARCH_MODULE,
} from './redisearch.ts';
import type { RdbRow } from './row.ts';
import { checkForm, isEmpty, readForm } from './value.ts';
import { isLargeForm, ValueParts } from './value-parts.ts';

export type RdbItem =
  | RdbRow
  | { readonly kind: 'library'; readonly code: Uint8Array }
  | { readonly kind: 'indexes'; readonly indexes: readonly SavedIndex[] }
  | { readonly kind: 'dictionaries'; readonly dictionaries: readonly SavedDictionary[] }
  /** What the server says of itself and of the file. */
  | { readonly kind: 'about'; readonly name: string; readonly value: Uint8Array }
  /** Something that is not taken over. */
  | { readonly kind: 'left-out'; readonly what: string; readonly isOfSearch?: true };

const opcode = {
  /** Redis Enterprise on flash. Length: the rank of the next key among those in memory. */
  FLASH_RANK: 107,
  /** Redis: hash-templates.ts. */
  HASH_TEMPLATE: TEMPLATE_OPCODE,
  /** Valkey: string job, length ranges, each: length first, length last slot. Redis: key-meta.ts. */
  SLOT_IMPORT: KEY_META_OPCODE,
  /** Length slot, length keys, length keys with deadlines. */
  SLOT_INFO: 244,
  /** String code. */
  FUNCTION: FUNCTION_OPCODE,
  /** Release candidates of Redis 7.0: string name, string engine, length 1 and string description or 0, string code. */
  FUNCTION_BEFORE_7_0: 246,
  /** Length module, length 2, length when, parts (foreign.ts). */
  MODULE_AUX: 247,
  /** Length seconds since the last access; u8 logarithm of the accesses. Of the next key. */
  IDLE: 248,
  FREQUENCY: 249,
  /** String name, string value. */
  AUX: 250,
  /** Length keys, length keys with deadlines. */
  RESIZE: 251,
  /** Deadline of the next key: i64 LE ms; i32 LE seconds. */
  EXPIRE_MS: 252,
  EXPIRE_SECONDS: 253,
  /** Length database. */
  SELECT: 254,
  END: 255,
} as const;

/** From here on bytes are opcodes and not the forms of values. */
const FIRST_OPCODE = 240;

const FIRST_WITH_CHECKSUM = 5;
const CHECKSUM_BYTES = 8;

/** With this much of a collection in the window, and no end of it, it is read in parts. */
const LARGE_BYTES = 4 * 2 ** 20;

function isOpcode(byte: number): boolean {
  return byte >= FIRST_OPCODE || byte === opcode.FLASH_RANK;
}

export class RdbFileReader {
  /** Known as soon as the magic was read. */
  format: Format | undefined = undefined;
  /** The end was read, and the checksum is right. */
  isDone = false;
  private readonly window: FileWindow;
  private readonly largeBytes: number;
  private readonly templates: HashTemplates = new Map();
  private database = 0;
  private expiresAtMs = 0;
  private parts: ValueParts | undefined = undefined;
  /** For errors: the key that was read last. */
  private key: Uint8Array | undefined = undefined;

  constructor(window: FileWindow, largeBytes = LARGE_BYTES) {
    this.window = window;
    this.largeBytes = largeBytes;
  }

  /**
   * The next item. Returns undefined if all was read (`isDone`), or the window must be filled first. Throws an error
   * that names cause and place if the file is damaged or cut.
   */
  next(): RdbItem | undefined {
    const { window } = this;
    const { from } = window;
    while (!this.isDone) {
      const start = from.at;
      try {
        const item = this.format === undefined ? this.readMagic() : (this.parts?.next(from) ?? this.read());
        if (this.parts?.isDone === true) this.parts = undefined;
        if (item !== undefined) return item;
      } catch (thrown) {
        if (!(thrown instanceof DamagedError)) throw thrown;
        from.at = start;
        if (!(thrown instanceof CutError)) throw this.located(thrown.message);
        if (window.isEnded) throw this.located('unexpected end of file: it is truncated, or is still being written');
        if (this.parts !== undefined || !this.openLarge()) {
          // What it is a view of will be overwritten.
          this.key = this.key?.slice();
          return undefined;
        }
      }
    }
    return undefined;
  }

  private located(cause: string): Error {
    const after = this.key === undefined ? '' : `, at or after the key ${JSON.stringify(latin1(this.key))}`;
    return new Error(`${cause} (byte ${this.window.position} of the file${after})`);
  }

  private readMagic(): undefined {
    const { from } = this.window;
    const text = latin1(from.raw(MAGIC_BYTES));
    const format = formatOfMagic(text);
    if (format === undefined) throw new DamagedError('not an RDB file: it begins with neither REDIS nor VALKEY');
    const { dialect, version } = format;
    const known = formatOf(version);
    if (known?.dialect !== dialect) {
      const newest = `Redis up to ${NEWEST.redis} and Valkey ${NEWEST.valkey}`;
      throw new DamagedError(`${text} is not a supported RDB version (supported: ${newest}, and older ones)`);
    }
    this.format = format;
  }

  private read(): RdbItem | undefined {
    const { from } = this.window;
    const form = from.u8();
    if (isOpcode(form)) return this.readOpcode(form);
    // What follows an unknown byte need not be a key, and reading it as one could make a whole file look truncated.
    checkForm(form, this.dialect);
    const key = from.string();
    this.key = key;
    const valueAt = from.at;
    const value = readForm(form, from, this.dialect, this.templates);
    // These values are encoded again for a payload, which has no templates, and whose reader may be an earlier release.
    const isEncodedAgain = value.kind === 'string' || value.kind === 'json' || isTemplateForm(form);
    const body = isEncodedAgain ? NONE : from.bytes.subarray(valueAt, from.at);
    const { database, expiresAtMs } = this;
    this.expiresAtMs = 0;
    // Earlier versions of Redis could save a collection without elements. Redis skips such a key.
    if (isEmpty(value)) return undefined;
    return { kind: 'row', database, key, expiresAtMs, value, isFirst: true, isLast: true, form, body };
  }

  private get dialect(): Dialect {
    return (this.format as Format).dialect;
  }

  /** Begins to read a collection in parts. Returns false if it is none, or not large. */
  private openLarge(): boolean {
    const { from } = this.window;
    const form = from.bytes[from.at] as number;
    if (this.window.held < this.largeBytes || isOpcode(form)) return false;
    const { at } = from;
    try {
      from.at++;
      const key = from.string().slice();
      if (!isLargeForm(form, this.dialect, from)) {
        from.at = at;
        return false;
      }
      this.key = key;
      this.parts = new ValueParts(
        { form, dialect: this.dialect, key, database: this.database, expiresAtMs: this.expiresAtMs },
        from,
      );
      this.expiresAtMs = 0;
      return true;
    } catch (thrown) {
      if (!(thrown instanceof CutError)) throw thrown;
      from.at = at;
      return false;
    }
  }

  private readOpcode(code: number): RdbItem | undefined {
    const { from } = this.window;
    switch (code) {
      case opcode.EXPIRE_MS:
        // Whatever is long past is still a deadline.
        this.expiresAtMs = Math.max(from.ms(), 1);
        return undefined;
      case opcode.EXPIRE_SECONDS:
        this.expiresAtMs = Math.max(from.seconds(), 1);
        return undefined;
      case opcode.SELECT:
        this.database = from.length();
        return undefined;
      case opcode.IDLE:
      case opcode.FLASH_RANK:
        from.length();
        return undefined;
      case opcode.FREQUENCY:
        from.u8();
        return undefined;
      case opcode.RESIZE:
        from.length();
        from.length();
        return undefined;
      case opcode.AUX:
        return { kind: 'about', name: latin1(from.string()), value: from.string() };
      case opcode.FUNCTION:
        return { kind: 'library', code: from.string() };
      case opcode.END:
        this.readEnd();
        return undefined;
      default:
        return this.readRareOpcode(code);
    }
  }

  private readRareOpcode(code: number): RdbItem | undefined {
    const { from } = this.window;
    switch (code) {
      case opcode.SLOT_INFO:
        for (let i = 0; i < 3; i++) from.length();
        return undefined;
      case opcode.SLOT_IMPORT:
        if (this.dialect === 'redis') {
          from.at--;
          skipKeyMeta(from);
          return { kind: 'left-out', what: 'module metadata attached to a key' };
        }
        from.string();
        for (let left = from.count(); left > 0; left--) {
          from.length();
          from.length();
        }
        return {
          kind: 'left-out',
          what: "slots that were being migrated from another node: import that node's file too",
        };
      case opcode.MODULE_AUX:
        return this.readModuleData();
      case opcode.HASH_TEMPLATE:
        if (this.dialect !== 'redis') throw new DamagedError(`unknown opcode ${code}`);
        readTemplate(from, this.templates);
        return undefined;
      case opcode.FUNCTION_BEFORE_7_0:
        throw new DamagedError(
          'functions in the format of a Redis 7.0 release candidate: save the file again with a newer Redis',
        );
      default:
        throw new DamagedError(`unknown opcode ${code}`);
    }
  }

  private readModuleData(): RdbItem | undefined {
    const { from } = this.window;
    const id = from.length64();
    const name = moduleName(id);
    // The first part says whether the module wrote this before or after the keys.
    from.length();
    from.length();
    const start = from.at;
    if (!skipModuleParts(from)) return undefined;
    if (name !== SEARCH_MODULE && name !== DICTIONARY_MODULE) {
      return { kind: 'left-out', what: `auxiliary data of the module ${name}` };
    }
    const data = new RdbReader(from.bytes, start, from.at);
    try {
      if (name === DICTIONARY_MODULE) return { kind: 'dictionaries', dictionaries: readDictionaries(data) };
      return { kind: 'indexes', indexes: readIndexes(data, moduleVersion(id)) };
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      // The parts are well-formed, so the keys can still be read.
      const [things, command] =
        name === SEARCH_MODULE ? ['definitions of search indexes', 'FT.CREATE'] : ['dictionaries', 'FT.DICTADD'];
      return {
        kind: 'left-out',
        what: `the ${things} (${error.message}): create them with ${command}`,
        isOfSearch: true,
      };
    }
  }

  private readEnd(): void {
    const { window } = this;
    const { from } = window;
    if ((this.format as Format).version >= FIRST_WITH_CHECKSUM) {
      // Once all of it is there.
      if (window.held < CHECKSUM_BYTES) throw new CutError('the checksum is truncated');
      const expected = window.checksum();
      const found = from.raw(CHECKSUM_BYTES);
      if (!equalBytes(found, NO_CHECKSUM) && !equalBytes(found, expected)) {
        throw new DamagedError('the checksum is wrong: the file is damaged before this point');
      }
    }
    this.isDone = true;
  }
}

const NONE = new Uint8Array(0);
const NO_CHECKSUM = new Uint8Array(CHECKSUM_BYTES);
