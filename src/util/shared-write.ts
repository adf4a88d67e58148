/**
 * Group commit for state that is always written whole. One write runs at a time, and all requests that arrive during it
 * share the next one.
 */
export class SharedWrite {
  private readonly write: () => Promise<void>;
  /** The latest write, and the one that waits for it and has not begun yet. */
  private writing: Promise<unknown> = Promise.resolve();
  private waiting: Promise<void> | undefined = undefined;

  constructor(write: () => Promise<void>) {
    this.write = write;
  }

  /** Settles as a write does that begins after the call. */
  request(): Promise<void> {
    if (this.waiting !== undefined) return this.waiting;
    const waiting = this.writing.then(() => {
      this.waiting = undefined;
      return this.write();
    });
    this.writing = waiting.catch(() => undefined);
    return (this.waiting = waiting);
  }
}
