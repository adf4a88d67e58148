/** What the dispatcher, routing and INFO know of eviction. features/eviction/ implements it. */

import type { Args } from '../commands/args.ts';
import type { CommandRow, KeyUsage } from '../commands/command.ts';
import type { Reply } from '../commands/reply.ts';
import type { AnyCommand, Client } from './client.ts';

export interface EvictionControl {
  readonly keyUses: UseCounter;
  readonly isOn: boolean;
  /** Whether commands that add data get the OOM error. */
  readonly isFull: boolean;
  /** Whether some stored data has not been counted yet. */
  readonly isCounting: boolean;
  readonly storedBytes: number;
  /** The keys that this node has deleted, as the coordinator if it is in a cluster. */
  readonly evictedKeys: number;
  /** How long the stored data has been above `maxmemory`: in all, and since it was last within it. */
  readonly exceededMs: { readonly total: number; readonly current: number };
  /** Returns a promise if the command must wait for eviction. */
  untilRoom(client: Client, command: AnyCommand): Promise<void> | undefined;
  /** Resolves to true when no node evicts under earlier prefix policies any more, or to false if that is not certain. */
  untilPoliciesApply(): Promise<boolean>;
  resetStats(): void;
}

export interface UseCounter extends KeyUsage {
  /** Called after each command. The keys of a script count through the commands that it calls. */
  after(client: UsingClient, command: CommandRow, args: Args, reply: Reply, nowUs?: number): void;
}

export interface UsingClient {
  readonly database: number;
  /** CLIENT NO-TOUCH. */
  readonly noTouch: boolean;
}

/** Whether the command is OBJECT FREQ or OBJECT IDLETIME, which only a replica of the key can answer. */
export function showsUses({ name }: CommandRow): boolean {
  return name === 'freq' || name === 'idletime';
}
