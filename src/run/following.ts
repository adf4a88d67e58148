/**
 * Whether the data follows a source (REPLICAOF), through this node or through another member of its cluster.
 *
 * While it does, only the source changes the data. Clients cannot write, and nothing expires by this node's clock: the
 * source may have renewed a key in a command that has not been applied yet, and it sends a DEL when a key does expire.
 * Readers still do not see a key whose deadline has passed, as at a replica of Redis.
 */

import { isWrite } from '../commands/command.ts';
import type { AnyCommand, Client } from './client.ts';

export const READ_ONLY = "READONLY You can't write against a read only replica.";

/** An expiry clock at which no deadline has passed. */
const NEVER = 0;

export class Following {
  /** The data follows a source, through any node. */
  isOn = false;
  /** The client address of the other member that follows a source; undefined if there is none. */
  otherNode: string | undefined = undefined;
  private isHere = false;
  private readonly onBegin: () => void;

  constructor(onBegin: () => void) {
    this.onBegin = onBegin;
  }

  setHere(isHere: boolean): void {
    this.isHere = isHere;
    this.update();
  }

  setOtherNode(address: string | undefined): void {
    this.otherNode = address;
    this.update();
  }

  /**
   * The time up to which deadlines have passed for this command. A write can only come from the source, so a write that
   * another node has forwarded needs no mark of its origin.
   */
  expiryMs(client: Client, command: AnyCommand, nowMs: number): number {
    if (!this.isOn) return nowMs;
    return client.isSource || (isWrite(command) && command.runs !== 'queue') ? NEVER : nowMs;
  }

  private update(): void {
    const wasOn = this.isOn;
    this.isOn = this.isHere || this.otherNode !== undefined;
    if (this.isOn && !wasOn) this.onBegin();
  }
}
