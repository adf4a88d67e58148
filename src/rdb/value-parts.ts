/** Reads a large collection of an RDB file part by part. */

import { compareBytes, copyOf } from '../util/bytes.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import type { RdbRow } from './row.ts';
import type { Dialect } from './format.ts';
import { readZiplist } from './listpack.ts';
import { CutError, type RdbReader } from './reader.ts';
import { type EntryImage, isStreamForm, readNode, readStreamEnd, type StreamId } from './stream.ts';
import { fieldAfter, type FieldReader, listNode, rdbForm, type RdbValue, readScored, valkeyField } from './value.ts';
import { MODULE } from './foreign.ts';
import {
  type GraphElement,
  isVectorSetAt,
  readVectorElement,
  readVectorHeader,
  type VectorSetHeader,
} from '../commands/vector-sets/rdb-form.ts';

/** Encoded bytes of a part, about. */
const PART_BYTES = 2 ** 19;

/** Adds the next element, or the next node with elements, to the part. */
type ReadNext = (from: RdbReader) => void;

const PLAIN_FORMS: ReadonlySet<number> = new Set([
  rdbForm.LIST,
  rdbForm.SET,
  rdbForm.SORTED_SET_TEXT,
  rdbForm.HASH,
  rdbForm.SORTED_SET,
  rdbForm.LIST_OF_ZIPLISTS,
  rdbForm.LIST_OF_NODES,
]);

/** Whether the value at the reader consists of many items, so that it can be read in parts. Throws `DamagedError`. */
export function isLargeForm(form: number, dialect: Dialect, from: RdbReader): boolean {
  if (form === MODULE) return isVectorSetAt(from);
  const withDeadlines = dialect === 'redis' ? rdbForm.HASH_WITH_DEADLINES : rdbForm.HASH_WITH_DEADLINES_OF_VALKEY;
  return PLAIN_FORMS.has(form) || form === withDeadlines || isStreamForm(form);
}

interface Large {
  readonly form: number;
  readonly dialect: Dialect;
  readonly key: Uint8Array;
  readonly database: number;
  readonly expiresAtMs: number;
}

export class ValueParts {
  isDone = false;
  private readonly row: Large;
  private readonly readField: FieldReader | undefined;
  private readonly vectorHeader: VectorSetHeader | undefined;
  /** Items that were not read yet. */
  private left: number;
  private isFirst = true;
  /** The number of a stream's entries. */
  private entries = 0;
  private lastId: StreamId | undefined = undefined;

  /** Reads what precedes the items. Requires: `isLargeForm`. Throws `DamagedError`. */
  constructor(row: Large, from: RdbReader) {
    const { form, dialect } = row;
    this.row = row;
    if (dialect === 'valkey' && form === rdbForm.HASH_WITH_DEADLINES_OF_VALKEY) this.readField = valkeyField;
    else if (dialect === 'redis' && form === rdbForm.HASH_WITH_DEADLINES) this.readField = fieldAfter(from.ms());
    else this.readField = undefined;
    const vectors = form === MODULE ? readVectorHeader(from) : undefined;
    this.vectorHeader = vectors && { ...vectors.header, projection: copyOf(vectors.header.projection) };
    this.left = vectors?.count ?? from.length();
  }

  /** Throws `DamagedError`, and `CutError` if not even one item is in the window. */
  next(from: RdbReader): RdbRow {
    const value = this.left === 0 ? this.endOfStream(from) : this.readPart(from);
    const isLast = this.left === 0 && (value.kind !== 'stream' || value.stream.entries.length === 0);
    const { isFirst } = this;
    const { key, database, expiresAtMs, form } = this.row;
    this.isFirst = false;
    this.isDone = isLast;
    return { kind: 'row', key, database, expiresAtMs, value, isFirst, isLast, form, body: NONE };
  }

  private readPart(from: RdbReader): RdbValue {
    const [value, read] = this.newPart();
    const start = from.at;
    while (this.left > 0 && from.at - start < PART_BYTES) {
      const { at } = from;
      try {
        read(from);
      } catch (thrown) {
        if (!(thrown instanceof CutError) || at === start) throw thrown;
        from.at = at;
        break;
      }
      this.left--;
    }
    return value;
  }

  private newPart(): readonly [value: RdbValue, read: ReadNext] {
    const { form } = this.row;
    if (isStreamForm(form)) return this.newEntries();
    const { readField, vectorHeader: header } = this;
    if (header !== undefined) {
      const elements: GraphElement[] = [];
      const read: ReadNext = (from) => void elements.push(readVectorElement(from, header, this.left === 1));
      return [{ kind: 'vector-set', header, elements }, read];
    }
    if (readField !== undefined || form === rdbForm.HASH) {
      const words: Uint8Array[] = [];
      const deadlines: number[] = [];
      const read: ReadNext = (from) => {
        const [field, value, deadline] = readField?.(from) ?? [from.string(), from.string(), 0];
        words.push(field, value);
        if (readField !== undefined) deadlines.push(deadline);
      };
      return [{ kind: 'hash', words, deadlines }, read];
    }
    if (form === rdbForm.SORTED_SET || form === rdbForm.SORTED_SET_TEXT) {
      const members: ReturnType<typeof readScored>[] = [];
      return [{ kind: 'sorted-set', members }, (from) => void members.push(readScored(from, form))];
    }
    const items: Uint8Array[] = [];
    if (form === rdbForm.SET) return [{ kind: 'set', members: items }, (from) => void items.push(from.string())];
    const node = form === rdbForm.LIST_OF_NODES ? listNode : (from: RdbReader) => readZiplist(from.string());
    const read: ReadNext = (from) => {
      if (form === rdbForm.LIST) items.push(from.string());
      else for (const each of node(from)) items.push(each);
    };
    return [{ kind: 'list', values: items }, read];
  }

  private newEntries(): readonly [value: RdbValue, read: ReadNext] {
    const entries: EntryImage[] = [];
    const read: ReadNext = (from) => {
      for (const entry of readNode(from)) {
        if (this.lastId !== undefined && compareBytes(entry.id, this.lastId) <= 0) {
          throw new DamagedError('stream entry ids are not ascending');
        }
        this.lastId = entry.id.slice();
        this.entries++;
        entries.push(entry);
      }
    };
    const nothing = { lastId: NONE, maxDeletedId: NONE, added: 0, groups: [] };
    return [{ kind: 'stream', stream: { entries, ...nothing } }, read];
  }

  /** The last part of a stream has no entries, but everything else. */
  private endOfStream(from: RdbReader): RdbValue {
    const end = readStreamEnd(from, this.row.form, this.entries);
    if (this.lastId !== undefined && compareBytes(this.lastId, end.lastId) > 0) {
      throw new DamagedError("a stream entry is beyond the stream's last id");
    }
    return { kind: 'stream', stream: { entries: [], ...end } };
  }
}

const NONE = new Uint8Array(0);
