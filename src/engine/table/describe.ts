/** A table's description out of the table itself, for repair and tools that have no manifest. */

import { textOf } from '../../util/bytes.ts';
import type { Disk } from '../../env/env.ts';
import { RangeTombstones } from './range-tombstones.ts';
import {
  decodeFooter,
  decodeProperties,
  openPiece,
  type Properties,
  VALUES_CHECKSUM,
  decodeRangeTombstones,
  FOOTER_BYTES,
  tableDamage,
  tablePath,
  type TableMeta,
} from './format.ts';
import { parseTail } from './tail.ts';
import { openTable } from './scan.ts';
import { BLOB_BYTES } from '../blob/reference.ts';

/**
 * The same as `TableWriter.finish` returned for this table. Only the tail is read; `verifyTable` checks the rest
 * against it. Throws `corruption` if footer or tail are damaged, and a `DiskError` if the file cannot be read.
 */
export function describeTable(disk: Disk, directory: string, number: number): TableMeta {
  const file = disk.open(tablePath(directory, number), 'read');
  try {
    const bytes = file.size();
    const read = (length: number): Uint8Array => {
      const target = new Uint8Array(Math.min(length, bytes));
      return target.subarray(0, file.readSync(target, bytes - target.length));
    };
    const { tailBytes } = decodeFooter(read(FOOTER_BYTES), number, bytes);
    const tail = parseTail(read(tailBytes), number, bytes);
    const property = (name: string): Uint8Array => {
      const value = tail.properties.get(name);
      if (value === undefined) throw tableDamage(number, bytes - tailBytes, `the property ${name} is missing`);
      return value;
    };
    const numeric = (name: string): number => Number(textOf(property(name)));
    return {
      number,
      bytes,
      tailBytes,
      lower: property('lower'),
      upper: property('upper'),
      records: numeric('records'),
      tombstones: numeric('tombstones'),
      minSequence: numeric('min-sequence'),
      maxSequence: numeric('max-sequence'),
      rangeTombstones:
        tail.rangeTombstones === undefined ? RangeTombstones.NONE : decodeRangeTombstones(tail.rangeTombstones),
      createdMs: numeric('created-ms'),
      ...(tail.properties.has(BLOB_BYTES) ? { blobBytes: numeric(BLOB_BYTES) } : {}),
      ...(tail.properties.has(VALUES_CHECKSUM) ? { isBlobFile: true } : {}),
    };
  } finally {
    file.close();
  }
}

/** Reads only the footer and the properties. Throws like `describeTable`, and `corruption` if the file is missing. */
export function readProperties(disk: Disk, directory: string, number: number): Properties {
  const file = openTable(disk, directory, number);
  try {
    const bytes = file.size();
    const footer = new Uint8Array(Math.min(FOOTER_BYTES, bytes));
    file.readSync(footer, bytes - footer.length);
    const { offset, length } = decodeFooter(footer, number, bytes).properties;
    const piece = new Uint8Array(length);
    return decodeProperties(openPiece(piece, 0, file.readSync(piece, offset), number, offset));
  } finally {
    file.close();
  }
}
