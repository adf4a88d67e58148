/**
 * Describes binary formats, so that one description gives both the encoder and the decoder. Integers are big-endian.
 * A decoder throws `DamagedError` if bytes are missing. It ignores trailing bytes, which a later release may add.
 */

import { copyOf, textOf, utf8 } from './bytes.ts';
import { ByteReader, ByteWriter, DamagedError } from './byte-cursor.ts';

/** The format of a whole payload. That of an answer may depend on its request, which is the `context`. */
export interface Codec<T, Context = void> {
  encode(value: T, context: Context): Uint8Array;
  /** Throws `DamagedError`. */
  decode(bytes: Uint8Array, context: Context): T;
}

/** A format that can also be a part of another. */
export interface Field<T> {
  write(writer: ByteWriter, value: T): unknown;
  read(reader: ByteReader): T;
  encode(value: T): Uint8Array;
  decode(bytes: Uint8Array): T;
}

function field<T>(write: Field<T>['write'], read: Field<T>['read']): Field<T> {
  return {
    write,
    read,
    encode(value) {
      const writer = new ByteWriter();
      write(writer, value);
      return writer.finish();
    },
    decode: (bytes) => read(new ByteReader(bytes)),
  };
}

function numeric(width: 'u8' | 'u16' | 'u32' | 'u64' | 'f64'): Field<number> {
  return field(
    (writer, value) => writer[width](value),
    (reader) => reader[width](),
  );
}

/** The fields, one after another in the order in which they are named. */
function struct<T extends object>(fields: { readonly [Name in keyof T]: Field<T[Name]> }): Field<Readonly<T>> {
  const names = Object.keys(fields) as (keyof T)[];
  return field<T>(
    (writer, value) => {
      for (const name of names) fields[name].write(writer, value[name]);
    },
    (reader) => {
      const value = {} as T;
      for (const name of names) value[name] = fields[name].read(reader);
      return value;
    },
  );
}

/** Items up to the end of the payload. */
function repeated<T>(item: Field<T>): Field<readonly T[]> {
  return field<readonly T[]>(
    (writer, items) => {
      for (const each of items) item.write(writer, each);
    },
    (reader) => {
      const items: T[] = [];
      while (reader.left > 0) items.push(item.read(reader));
      return items;
    },
  );
}

/** Items after their number, a u32. */
function list<T>(item: Field<T>): Field<readonly T[]> {
  const all = repeated(item);
  return field<readonly T[]>(
    (writer, items) => all.write(writer.u32(items.length), items),
    (reader) => {
      const items: T[] = [];
      for (let left = reader.u32(); left > 0; left--) items.push(item.read(reader));
      return items;
    },
  );
}

/** A last field that may be missing, as it is when an earlier release has written the payload. */
function optional<T>(plain: Field<T>): Field<T | undefined> {
  return field<T | undefined>(
    (writer, value) => value === undefined || plain.write(writer, value),
    (reader) => (reader.left > 0 ? plain.read(reader) : undefined),
  );
}

/** Like `plain`, but a value that fails the check is malformed. */
function checked<T, Valid extends T = T>(plain: Field<T>, what: string, isValid: (value: T) => boolean): Field<Valid> {
  return field<Valid>(
    (writer, value) => plain.write(writer, value),
    (reader) => {
      const value = plain.read(reader);
      if (!isValid(value)) throw new DamagedError(`a message has an invalid ${what}`);
      return value as Valid;
    },
  );
}

/** A whole payload as the last part of another. */
function last<T>(codec: Codec<T>): Field<T> {
  return {
    write: (writer, value) => writer.raw(codec.encode(value)),
    read: (reader) => codec.decode(reader.raw(reader.left)),
    encode: (value) => codec.encode(value),
    decode: (bytes) => codec.decode(bytes),
  };
}

/** JSON up to the end of the payload. Its shape is not checked. */
function json<T>(): Field<T> {
  return last<T>({
    encode: (value) => utf8(JSON.stringify(value)),
    decode(bytes) {
      try {
        return JSON.parse(textOf(bytes)) as T;
      } catch {
        throw new DamagedError('a message is not valid JSON');
      }
    },
  });
}

export const wire = {
  u8: numeric('u8'),
  u16: numeric('u16'),
  u32: numeric('u32'),
  u64: numeric('u64'),
  f64: numeric('f64'),
  flag: field<boolean>(
    (writer, value) => writer.u8(Number(value)),
    (reader) => reader.u8() === 1,
  ),
  /** No bytes. Its value is null, because undefined stands for a missing answer. */
  nothing: field<null>(
    () => undefined,
    () => null,
  ),
  /** UTF-8 after its length, a u32. */
  text: field<string>(
    (writer, value) => writer.block(utf8(value)),
    (reader) => textOf(reader.block()),
  ),
  /** A latin1 string, such as a row's name, after its length, a u32. */
  name: field<string>(
    (writer, value) => writer.name(value),
    (reader) => reader.name(),
  ),
  /** Bytes after their length, a u32. */
  block: field<Uint8Array>(
    (writer, value) => writer.block(value),
    (reader) => copyOf(reader.block()),
  ),
  /**
   * The rest of the payload, for data that its sender writes and its receiver reads piece by piece. It is not copied,
   * so in a request or a notice it is valid only until the handler returns or awaits.
   */
  rest: last<Uint8Array>({ encode: (bytes) => bytes, decode: (bytes) => bytes }),
  field,
  struct,
  repeated,
  list,
  optional,
  checked,
  last,
  json,
};
