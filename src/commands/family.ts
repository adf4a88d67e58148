/** A family of commands with the data types that it stores, like a module of Redis. families.ts lists them. */

import type { Feature } from '../schema/capabilities.ts';
import type { CellsAhead } from '../keyspace/cells/cells-ahead.ts';
import type { Elements } from '../keyspace/cells/elements.ts';
import type { Features } from '../keyspace/rows/features.ts';
import type { RowType } from '../keyspace/rows/head.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { RdbReader } from '../rdb/reader.ts';
import type { EncodedValue, RdbValue } from '../rdb/value.ts';
import type { Command } from './command.ts';
import type { SlicedPayload } from './keys/rdb-payload.ts';
import type { Sliced } from './sliced.ts';

export interface Family {
  /** What its keys are called, in the plural. Its writes are refused on linked keys with this name. */
  readonly noun: string;
  /** Its entry in MODULE LIST, if it is a module in Redis. */
  readonly module?: { readonly name: string; readonly version: number; readonly commandPrefixes: readonly string[] };
  readonly commands: readonly Command[];
  /** The names of those that the console's views of its types send, separated by spaces. */
  readonly consoleCommands: string;
  readonly types: readonly DataType[];
}

/** What the commands on any key, imports and exports need of a collection. `encodedType` derives most of it. */
export interface DataType {
  readonly type: RowType;
  readonly feature: Feature;
  /** The tags that have one element for each counted one, which MEMORY USAGE samples. */
  readonly sampledTags: readonly number[];
  isPayload(payload: Uint8Array): boolean;
  isValue(value: RdbValue): boolean;
  /** Throws `Miss`. */
  read(view: View, row: Row): RdbValue;
  /** Fills an empty collection with a value of this type. Returns false if the value is invalid. */
  fill(elements: Elements, value: RdbValue, features: Features): boolean;
  dumpSliced(view: View, row: Row, payload: SlicedPayload): Sliced<void>;
  /** Like `fill`, for an encoded value after its first byte. Throws `DamagedError`. */
  restoreSliced(from: RdbReader, cells: CellsAhead, features: Features): Sliced<boolean>;
  /**
   * A text that is equal for equal content, however a server has encoded it. With `isReplica` it leaves out what can
   * differ between servers that ran the same writes. Throws `DamagedError`.
   */
  contentOf?(value: EncodedValue, isReplica: boolean): string;
  /**
   * Switches on the further features that an encoded value needs, before it is restored. `body` follows the value's first
   * byte, and may be damaged. Throws `Miss` and `CommandError`.
   */
  admit?(view: View, body: Uint8Array): void;
  /** Updates the keys that a value refers to, once RESTORE has stored it. `body` is as for `admit`. Throws `Miss`. */
  restored?(view: View, key: Uint8Array, body: Uint8Array): void;
  /** Updates the references between other keys and the row that RENAME has made. Throws `Miss`. */
  renamed?(view: View, row: Row, from: Uint8Array, to: Uint8Array): void;
  /** Removes the references to other keys from the row that COPY has made. Throws `Miss`. */
  copied?(view: View, row: Row): void;
}
