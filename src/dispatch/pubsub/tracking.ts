/** Null stands for all keys. */
export type InvalidKeys = readonly Uint8Array[] | null;

/** Sends a message to a client of another member. Resolves to whether that client is known to have got it. */
export type RemoteRedirect = (keys: InvalidKeys) => Promise<boolean>;

/** The tracking state of one client. */
export class Tracking {
  /** Id of the client that gets its messages; 0: itself. */
  redirect = 0;
  readonly remote: RemoteRedirect | undefined;
  isBroadcast = false;
  isOptIn = false;
  isOptOut = false;
  isNoLoop = false;
  /** That client is gone. */
  isBroken = false;
  /** CLIENT CACHING applies to the next command. */
  isNamed = false;
  /** It has read keys since it was told to forget everything, or may have without being noted (BCAST). */
  mayRemember = false;
  /** With BCAST: prefixes of the keys that it hears about, as latin1. */
  readonly prefixes = new Set<string>();

  constructor(remote?: RemoteRedirect) {
    this.remote = remote;
  }
}
