/** The notices that must reach one peer ahead of the next message, and that are not worth a frame of their own. */

import type { Capability } from '../schema/capabilities.ts';

/** A peer that has read nothing for so long loses the older half of its notices. */
const MAX_WAITING = 4_096;

export interface Preface {
  readonly method: number;
  /** A peer without this capability does not get the notice. */
  readonly needs: Capability;
  readonly payload: Uint8Array;
}

export class Prefaces {
  private waiting: Preface[] = [];
  /** The *standing* preface is one that all peers get, once on each connection. */
  private sentStanding: Preface | undefined = undefined;

  add(preface: Preface): void {
    if (this.waiting.push(preface) > MAX_WAITING) this.waiting.splice(0, MAX_WAITING / 2);
  }

  repeatStanding(): void {
    this.sentStanding = undefined;
  }

  isDue(standing: Preface | undefined): boolean {
    return this.sentStanding !== standing || this.waiting.length > 0;
  }

  /** Returns the notices that are due. The payloads that were added for one method are joined. */
  take(standing: Preface | undefined): Preface[] {
    const due = standing === undefined || standing === this.sentStanding ? [] : [standing];
    this.sentStanding = standing;
    for (let first = this.waiting[0]; first !== undefined; first = this.waiting[0]) {
      const { method, needs } = first;
      const payloads = this.waiting.filter((each) => each.method === method).map(({ payload }) => payload);
      due.push({ method, needs, payload: Buffer.concat(payloads) });
      this.waiting = this.waiting.filter((each) => each.method !== method);
    }
    return due;
  }
}
