/**
 * Whether the data follows a source (REPLICAOF), through this node or through another member of its cluster.
 *
 * While it does, only the source changes the data. Clients cannot write, and nothing expires by this node's clock: the
 * source may have renewed a key in a command that has not been applied yet, and it sends a DEL when a key does expire.
 * Readers still do not see a key whose deadline has passed, as at a replica of Redis.
 */

import { isWrite } from '../commands/command.ts';
import type { AnyCommand, Client } from './client.ts';
import { hook, type Hooked, type Hooks } from '../util/hooks.ts';

export const READ_ONLY = "READONLY You can't write against a read only replica.";

/** A member applies commands only this long after `renew`. Another member that takes over waits as long. */
export const LEASE_MS = 3_000;

/** An expiry clock at which no deadline has passed. */
const NEVER = 0;

const INDEX_DEFINITION = /^ft\.(?:create|alter|dropindex|drop|aliasadd|aliasupdate|aliasdel|synupdate)$/;

/**
 * Whether the command changes the definition of an index. A follower allows that, so that the application finds its
 * indexes at the cut-over even if the source cannot supply them.
 */
export function definesIndex({ name }: AnyCommand): boolean {
  return INDEX_DEFINITION.test(name);
}

/** The member of a cluster that follows a source. */
export interface FollowingMember {
  /** Its identity. */
  readonly name: string;
  /** Where clients reach it. */
  readonly address: string;
  /** It is loading a copy, so the cluster has only a part of the data. */
  readonly isPartial: boolean;
}

/** Records for the whole cluster which member follows (routing/system/shared-following.ts). All reject without a quorum. */
export interface FollowClaims {
  /**
   * Registers this node as the follower. Rejects if another reachable member follows or, with `needsAll`, if some
   * member could not be informed.
   */
  claim(needsAll: boolean): Promise<void>;
  /** Records whether the copy is partial. Returns false if this node is no longer named. */
  renew(copy: { readonly isPartial: boolean }): Promise<boolean>;
  /**
   * Passes REPLICAOF NO ONE on to the follower if that is another shard of this machine, because a client cannot choose
   * its shard. Returns false if it is not, or does not answer. Rejects with that shard's error.
   */
  promoteShard(): Promise<boolean>;
  /** Names this node in place of a member that is down. Returns whether that member was loading a copy. */
  takeOver(): Promise<boolean>;
  /** Names no member, if this node is named. */
  release(): Promise<void>;
}

/** In a cluster, the members agree on which of them follows the source. */
export const FOLLOW_CLAIMS = hook<FollowClaims>('follow claims', 'cluster');

export class Following {
  /** The data follows a source, through any node. */
  isOn = false;
  /** In a cluster, the member that follows; it may be this node. */
  member: FollowingMember | undefined = undefined;
  private readonly claimsHook: Hooked<FollowClaims>;
  private isHere = false;
  private readonly onBegin: () => void;

  constructor(hooks: Hooks, onBegin: () => void) {
    this.claimsHook = hooks.use(FOLLOW_CLAIMS);
    this.onBegin = onBegin;
  }

  get claims(): FollowClaims | undefined {
    return this.claimsHook.provider;
  }

  setHere(isHere: boolean): void {
    this.isHere = isHere;
    this.update();
  }

  setMember(member: FollowingMember | undefined): void {
    this.member = member;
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
    this.isOn = this.isHere || this.member !== undefined;
    if (this.isOn && !wasOn) this.onBegin();
  }
}
