/**
 * Detects a centre whose data has gone back in time, because it was restored from a backup or cloned. Such a centre has
 * forgotten additions that it had sent and deletions that it had acknowledged, so it must not go on under its identity.
 *
 * A centre counts *beats*, and each peer remembers the latest one that it was told. Every process that advances the
 * count begins a new *run*, and the centre keeps the last count of each run, as PostgreSQL keeps its timelines. A
 * restored centre continues in a new run, so the beats that followed the backup are missing from its history.
 */

import { type Beat, type CentreRecord, NO_BEAT } from './centre-record.ts';

/** A peer that has been away for more runs than this can no longer tell whether the centre was restored. */
const MAX_INCARNATIONS = 64;

export function lastBeat({ history }: CentreRecord): Beat {
  return history.at(-1) ?? NO_BEAT;
}

export function withBeat(record: CentreRecord, incarnation: number): CentreRecord {
  const last = lastBeat(record);
  const earlier = record.history.slice(
    last.incarnation === incarnation ? 0 : 1 - MAX_INCARNATIONS,
    last.incarnation === incarnation ? -1 : undefined,
  );
  return { ...record, history: [...earlier, { incarnation, count: last.count + 1 }] };
}

export function laterBeat(a: Beat, b: Beat): Beat {
  return b.count > a.count ? b : a;
}

/** Whether a centre with this record has lost a beat that it once told a peer. */
export function hasLost({ history }: CentreRecord, told: Beat): boolean {
  const isTooOld = history.length === MAX_INCARNATIONS && told.count < (history[0] as Beat).count;
  if (told.count === 0 || isTooOld) return false;
  return !history.some(({ incarnation, count }) => incarnation === told.incarnation && count >= told.count);
}
