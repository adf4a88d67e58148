/** What KV.LINK, INFO and the metrics know of the links between centres. links/links.ts implements it. */

import type { Args } from '../commands/args.ts';
import type { ErrorReply, Reply } from '../commands/reply.ts';
import type { HostPort } from '../config/cluster-options.ts';
import { hook } from '../util/hooks.ts';
import type { AnyCommand, Client } from './client.ts';

/** Worst first. `refused` needs the operator, whereas a link that is `down` comes back by itself. */
export const LINK_STATES = ['refused', 'down', 'paused', 'starting', 'up'] as const;
export type LinkState = (typeof LINK_STATES)[number];

export const LINK_FIGURES = [
  'unsentKeys',
  'lagMs',
  'sentKeys',
  'receivedKeys',
  'conflicts',
  'rttMs',
  'comparing',
] as const;
export type LinkFigures = Readonly<Record<(typeof LINK_FIGURES)[number], number>>;

export interface LinkStatus extends LinkFigures {
  readonly name: string;
  readonly id: string;
  readonly state: LinkState;
  readonly error: string | undefined;
  readonly addresses: readonly string[];
}

export interface CentreStatus {
  readonly name: string;
  readonly id: string;
  /** How long ago the newest deletions were made whose metadata may be removed. Undefined before the first floor. */
  readonly floorAgeMs: number | undefined;
  /** What keeps the floor from rising, each as `who: why`. */
  readonly holders: readonly string[];
  readonly links: readonly LinkStatus[];
}

/** The commands that other centres send (links/receiver.ts). The methods throw `CommandError`. */
export interface LinkReceiver {
  hello(client: Client, version: string, nonce: Uint8Array): Uint8Array;
  prove(client: Client, proof: Uint8Array): void;
  call(client: Client, sealed: Uint8Array): void;
}

/** Holds the reply of a write back until the linked centres have the write. */
export type Confirmation = (written: Promise<Reply>) => Promise<Reply>;

/** What the links require of clients' writes (links/write-rules.ts). */
export interface LinkedWrites {
  /** Returns why the command may not run, or what its reply must wait for. Returns undefined if there is neither. */
  check(client: Client, command: AnyCommand, args: Args): ErrorReply | Confirmation | undefined;
}

/** The promises reject with a `CommandError`. */
export interface LinkControl {
  readonly receiver: LinkReceiver;
  readonly writes: LinkedWrites;
  add(name: string, addresses: readonly HostPort[]): Promise<void>;
  forget(name: string): Promise<void>;
  pause(name: string, isPaused: boolean): Promise<void>;
  compare(): Promise<void>;
  /** Removes some of the garbage of linked rows. Resolves to true if there may be more. */
  sweep(): Promise<boolean>;
  /**
   * Must be called before the policies change. Rounds look at them only once a second, and would not notice one that
   * is removed and set again in between. The keys that were written without it would then never be sent.
   */
  recordPolicies(): Promise<void>;
  /** Drops this node's copy of the centre's record, after a restore has replaced the stored one. */
  forgetRecord(): void;
  /** Whether the centre has a link. In a cluster it asks a quorum, because this node's copy may be outdated. */
  hasPeers(): Promise<boolean>;
  /** Covers all reachable nodes of the centre. Undefined if the centre has never had a link or a linked key. */
  status(): Promise<CentreStatus | undefined>;
  /** Like `status`, but covers only the keys that this node sends and receives. */
  ownStatus(): CentreStatus | undefined;
}

export type SweptSlots = (slot: number) => boolean;

/** In a cluster, one replica of each slot sweeps it. */
export const SWEPT_SLOTS = hook<SweptSlots>('swept slots', 'cluster');
