/** A DUMP payload (rdb/payload.ts) that is written and summed in slices. */

import { Crc64 } from '../../rdb/crc64.ts';
import { COMMON } from '../../rdb/format.ts';
import { compressLzfPart } from '../../rdb/lzf.ts';
import { LZF, RdbWriter } from '../../rdb/writer.ts';
import { sum } from '../../util/arrays.ts';
import type { Sliced } from '../sliced.ts';

export const CRC_BYTES = 8;

/** Bytes checked or copied in one slice: about a millisecond. */
export const SLICE_BYTES = 256 * 1024;

/** The bytes that are compressed in one slice, which takes a millisecond or two. */
export const PART_BYTES = 64 * 1024;

export class SlicedPayload {
  /** Takes the value's next bytes. `cut` replaces it. */
  out = new RdbWriter();
  private readonly crc = new Crc64();
  private readonly parts: Uint8Array[] = [];

  /** Sums what was written since the last call. */
  cut(): void {
    const part = this.out.bytes(0);
    this.crc.update(part, 0, part.length);
    this.parts.push(part);
    this.out = new RdbWriter();
  }

  *restIfDue(): Sliced<void> {
    if (this.out.size < SLICE_BYTES) return;
    this.cut();
    yield undefined;
  }

  /** Like `out.string`, in slices. `value` must stay valid meanwhile. */
  *longString(value: Uint8Array): Sliced<void> {
    const plain: Uint8Array[] = [];
    const streams: Uint8Array[] = [];
    for (let at = 0; at < value.length; at += PART_BYTES) {
      const part = value.subarray(at, at + PART_BYTES);
      plain.push(part);
      streams.push(compressLzfPart(part));
      yield undefined;
    }
    const streamLength = sum(streams.map(({ length }) => length));
    const isCompressed = streamLength < value.length;
    if (isCompressed) this.out.u8(LZF).length(streamLength);
    this.out.length(value.length);
    for (const part of isCompressed ? streams : plain) {
      this.out.raw(part);
      yield* this.restIfDue();
    }
  }

  end({ version } = COMMON): Sliced<Uint8Array> {
    this.out.u8(version & 0xff).u8(version >> 8);
    this.cut();
    const checksum = new Uint8Array(CRC_BYTES);
    this.crc.write(checksum, 0);
    return joined([...this.parts, checksum]);
  }
}

function* joined(parts: readonly Uint8Array[]): Sliced<Uint8Array> {
  const whole = new Uint8Array(sum(parts.map(({ length }) => length)));
  let at = 0;
  let copied = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
    copied += part.length;
    if (copied < SLICE_BYTES) continue;
    copied = 0;
    yield undefined;
  }
  return whole;
}
