/** A pattern is an everyday use of Redis. The same definition runs on real servers and in the simulator. */

export type Request = readonly (string | number)[];

/** One connection. Both methods reject if a reply is or contains an error. */
export interface Connection {
  call(...words: Request): Promise<unknown>;
  pipeline(requests: readonly Request[]): Promise<unknown[]>;
}

export interface Player {
  readonly redis: Connection;
  /** The number of the connection. */
  readonly me: number;
  /** Returns a random integer from 0 up to, but not including, `limit`. */
  readonly any: (limit: number) => number;
}

export type Action = (player: Player) => Promise<unknown>;

export interface Pattern {
  /** Runs once, before the steps. */
  readonly fill?: Action;
  /** What each of the `PLAYERS` connections repeats. */
  readonly step: Action;
  /** What one more connection does every `WRITER_INTERVAL_MS`. */
  readonly writer?: Action;
  /** A connection at the last node subscribes to this pattern of channels. */
  readonly channels?: string;
}

export const PLAYERS = 8;
export const WRITER_INTERVAL_MS = 20;

export function times<T>(count: number, make: (i: number) => T): T[] {
  return Array.from({ length: count }, (_, i) => make(i));
}

export function text(length: number): string {
  return 'x'.repeat(length);
}

export function multi(...requests: readonly Request[]): Request[] {
  return [['MULTI'], ...requests, ['EXEC']];
}
