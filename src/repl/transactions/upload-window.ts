/**
 * Limits the parts of an upload that one replica has not answered. Several at once hide the latency of the network. But the
 * requests of other clients queue behind them, so the window shrinks while the replica answers slowly.
 */

const FIRST_PARTS = 2;
const MAX_PARTS = 8;

/** The unanswered bytes are at most about those of so many full parts. */
const MAX_SIZE = 4;

export class UploadWindow {
  private parts = FIRST_PARTS;
  private readonly sizes: number[] = [];

  get unanswered(): number {
    return this.sizes.length;
  }

  get isFull(): boolean {
    return this.unanswered >= this.parts || this.sizes.reduce((sum, size) => sum + size, 0) > MAX_SIZE - 1;
  }

  /** Notes a part, whose size is 1 if it is full. Returns the function to call with its answer. */
  send(size: number): (isPrompt: boolean) => void {
    const { sizes } = this;
    sizes.push(size);
    return (isPrompt) => {
      sizes.splice(sizes.indexOf(size), 1);
      this.parts = isPrompt ? Math.min(MAX_PARTS, this.parts + 1) : Math.ceil(this.parts / 2);
    };
  }
}
