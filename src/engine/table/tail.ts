/** Decodes the last part of an SSTable: its filter, range tombstones, index, properties and footer (writer.ts). */

import { textOf } from '../../util/bytes.ts';
import { isFilter } from './bloom-filter.ts';
import {
  decodeFooter,
  decodeProperties,
  FOOTER_BYTES,
  openPiece,
  tableDamage,
  type Footer,
  type Handle,
  type Properties,
} from './format.ts';
import { KeyIndex } from './key-index.ts';

/** Its byte arrays are views of the bytes that were parsed. */
export interface TableTail {
  readonly footer: Footer;
  /** Undefined if the table has no filter, or if it was not read. */
  readonly filter: Uint8Array | undefined;
  /** The index, or its top level, and the bytes from which it was parsed. */
  readonly index: KeyIndex;
  readonly indexBytes: Uint8Array;
  readonly twoLevel: boolean;
  readonly blockCount: number;
  readonly properties: Properties;
  /** Name of the rule by which prefixes are in the filter (`KeyPrefix`). Undefined if the filter has none. */
  readonly prefix: string | undefined;
  /** As `decodeRangeTombstones` takes them. Undefined if there are none. */
  readonly rangeTombstones: Uint8Array | undefined;
}

/** Reads a tail: the last `bytes.length` bytes of the file. Throws `corruption`. */
export function parseTail(bytes: Uint8Array, fileNumber: number, fileBytes: number, hasFilter = true): TableTail {
  const start = fileBytes - bytes.length;
  const footer = decodeFooter(bytes.subarray(bytes.length - FOOTER_BYTES), fileNumber, fileBytes);
  const piece = (handle: Handle): Uint8Array => {
    const from = handle.offset - start;
    if (from < 0 || from + handle.length > bytes.length)
      throw tableDamage(fileNumber, handle.offset, 'a block handle points outside the metadata section');
    return openPiece(bytes, from, from + handle.length, fileNumber, handle.offset);
  };
  const properties = decodeProperties(piece(footer.properties));
  const prefix = properties.get('prefix');
  const filter = hasFilter && footer.filter.length > 0 ? piece(footer.filter) : undefined;
  if (filter !== undefined && !isFilter(filter))
    throw tableDamage(fileNumber, footer.filter.offset, 'invalid bloom filter');
  const indexBytes = piece(footer.index);
  return {
    footer,
    filter,
    index: KeyIndex.parse(indexBytes),
    indexBytes,
    twoLevel: footer.twoLevel,
    blockCount: Number(textOf(properties.get('blocks') ?? new Uint8Array(0))),
    properties,
    prefix: prefix === undefined ? undefined : textOf(prefix),
    rangeTombstones: footer.rangeTombstones.length > 0 ? piece(footer.rangeTombstones) : undefined,
  };
}
