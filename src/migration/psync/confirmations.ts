/** Matches a follower's acknowledgements with the rounds that it was sent. It does no I/O. */

import { type LogPlace, wireLogPlace } from '../../features/change-feed/log-reader.ts';
import type { Checkpoint } from './records.ts';

/** A round of the stream, whose commands end at `offset`. */
export interface SentRound extends Omit<Checkpoint, 'place'> {
  readonly place: LogPlace;
  readonly completeAtMs: number | undefined;
}

/** A tool may never acknowledge anything. Beyond this number, a round replaces the one before it. */
const MAX_UNCONFIRMED = 10_000;

export class Confirmations {
  /** The offset that the follower has acknowledged on this connection. */
  offset: number | undefined = undefined;
  private confirmed: SentRound | undefined = undefined;
  private unconfirmed: SentRound[] = [];

  get completeAtMs(): number | undefined {
    return this.confirmed?.completeAtMs;
  }

  get checkpoint(): Checkpoint | undefined {
    if (this.confirmed === undefined) return undefined;
    const { place, completeAtMs: _completeAtMs, ...others } = this.confirmed;
    return { ...others, place: Buffer.from(wireLogPlace.encode(place)).toString('base64') };
  }

  /** Starts with a round that every follower with this replication id has applied. */
  startAt(round: SentRound): void {
    this.confirmed = round;
  }

  sent(round: SentRound): void {
    const { unconfirmed } = this;
    if (unconfirmed.at(-1)?.offset === round.offset || unconfirmed.length >= MAX_UNCONFIRMED) unconfirmed.pop();
    this.unconfirmed.push(round);
    if (this.offset !== undefined) this.acknowledge(this.offset);
  }

  acknowledge(offset: number): void {
    this.offset = offset;
    this.confirmed = this.unconfirmed.findLast((round) => round.offset <= offset) ?? this.confirmed;
    this.unconfirmed = this.unconfirmed.filter((round) => round.offset > offset);
  }

  /** After this, the follower cannot resume. */
  forget(): void {
    this.confirmed = undefined;
    this.unconfirmed = [];
  }
}

export function placeIn({ place }: Checkpoint): LogPlace {
  return wireLogPlace.decode(Buffer.from(place, 'base64'));
}
