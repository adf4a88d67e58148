/** Small named values that are stored in the data directory, in the engine's manifest. */
export interface DurableValues {
  getValue(name: string): Uint8Array | undefined;
  /**
   * Resolves when the value is durable; successive calls become durable in order. At most 1 MiB. If it rejects, the
   * disk may have been full, and the caller should try again. After any other failure of the disk the process ends.
   */
  setValue(name: string, value: Uint8Array): Promise<void>;
}

/** For a server without a data directory. */
export class PassingValues implements DurableValues {
  private readonly values = new Map<string, Uint8Array>();

  getValue(name: string): Uint8Array | undefined {
    return this.values.get(name);
  }

  setValue(name: string, value: Uint8Array): Promise<void> {
    this.values.set(name, value);
    return Promise.resolve();
  }
}
