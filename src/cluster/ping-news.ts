/**
 * What a PING and its answer say about lateness (docs/design/hedging.md). Earlier releases send an empty payload, and
 * ignore this one.
 *
 * ```
 * u8 flags    1: the receiver is late; 2: the sender's disk is lagging; 4: the sender counts itself as late
 * u16 ms      the time that the sender's disk has lost recently; absent if the disk is idle
 * ```
 *
 * The payload is empty if it would be a single zero.
 */

import { EMPTY } from '../util/bytes.ts';

const YOU_ARE_LATE = 1;
const MY_DISK_LAGS = 2;
const I_STAND_BACK = 4;

export interface PingNews {
  readonly findsUsLate: boolean;
  readonly isDiskLagging: boolean;
  readonly standsBack: boolean;
  readonly diskStalledMs: number | undefined;
}

export const NO_NEWS: PingNews = {
  findsUsLate: false,
  isDiskLagging: false,
  standsBack: false,
  diskStalledMs: undefined,
};

export function encodePingNews({ findsUsLate, isDiskLagging, standsBack, diskStalledMs }: PingNews): Uint8Array {
  const flags = (findsUsLate ? YOU_ARE_LATE : 0) | (isDiskLagging ? MY_DISK_LAGS : 0) | (standsBack ? I_STAND_BACK : 0);
  if (diskStalledMs !== undefined) return Uint8Array.of(flags, diskStalledMs >> 8, diskStalledMs & 0xff);
  return flags === 0 ? EMPTY : Uint8Array.of(flags);
}

export function decodePingNews(payload: Uint8Array): PingNews {
  const [flags = 0, high, low] = payload;
  return {
    findsUsLate: (flags & YOU_ARE_LATE) !== 0,
    isDiskLagging: (flags & MY_DISK_LAGS) !== 0,
    standsBack: (flags & I_STAND_BACK) !== 0,
    diskStalledMs: high === undefined || low === undefined ? undefined : (high << 8) | low,
  };
}
