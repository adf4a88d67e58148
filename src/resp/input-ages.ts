/** When the input of a connection arrived, so that commands which have waited too long can be refused. */

/** Reads within this time share an entry, which bounds the number of entries by the waiting time. */
const RESOLUTION_MS = 5;

export class InputAges {
  /** `end` is the number of bytes that the connection had received by `atMs + RESOLUTION_MS`. */
  private readonly reads: { end: number; readonly atMs: number }[] = [];

  /** `total` is the number of bytes that the connection has received so far. */
  received(total: number, nowMs: number): void {
    const last = this.reads.at(-1);
    if (last !== undefined && nowMs - last.atMs < RESOLUTION_MS) last.end = total;
    else this.reads.push({ end: total, atMs: nowMs });
  }

  /** Returns how many of the connection's bytes arrived before `limitMs`, or 0 if an earlier call has returned that. */
  takeBefore(limitMs: number): number {
    let end = 0;
    while ((this.reads[0]?.atMs ?? limitMs) + RESOLUTION_MS <= limitMs) end = this.reads.shift()?.end ?? 0;
    return end;
  }

  clear(): void {
    this.reads.length = 0;
  }
}
