/**
 * What a PING and its answer say about lateness (docs/design/hedging.md). Earlier releases send an empty payload, and
 * ignore this one.
 *
 * ```
 * u8 flags    1: the receiver is late; 2: the sender's log is lagging
 * u16 ms      the time that the sender's log has lost recently; absent if the log is idle
 * ```
 *
 * The payload is empty if it would be a single zero.
 */

import { EMPTY } from '../util/bytes.ts';

const YOU_ARE_LATE = 1;
const MY_LOG_LAGS = 2;

export interface PingNews {
  readonly findsUsLate: boolean;
  readonly isLogLagging: boolean;
  readonly logStalledMs: number | undefined;
}

export const NO_NEWS: PingNews = { findsUsLate: false, isLogLagging: false, logStalledMs: undefined };

export function encodePingNews({ findsUsLate, isLogLagging, logStalledMs }: PingNews): Uint8Array {
  const flags = (findsUsLate ? YOU_ARE_LATE : 0) | (isLogLagging ? MY_LOG_LAGS : 0);
  if (logStalledMs !== undefined) return Uint8Array.of(flags, logStalledMs >> 8, logStalledMs & 0xff);
  return flags === 0 ? EMPTY : Uint8Array.of(flags);
}

export function decodePingNews(payload: Uint8Array): PingNews {
  const [flags = 0, high, low] = payload;
  return {
    findsUsLate: (flags & YOU_ARE_LATE) !== 0,
    isLogLagging: (flags & MY_LOG_LAGS) !== 0,
    logStalledMs: high === undefined || low === undefined ? undefined : (high << 8) | low,
  };
}
