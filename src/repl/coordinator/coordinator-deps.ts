/** What a coordinator of rows (coordinator.ts) needs of the node around it. */

import type { Asker, Bundle } from '../../cluster/bus-batch.ts';
import type { BusOutcome, Outgoing } from '../../cluster/bus-core.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Owners } from '../../cluster/owners.ts';
import type { Env } from '../../env/env.ts';
import type { RowsAhead } from '../owner/rows-ahead.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import type { LinkRecorder } from '../lineage/link-recorder.ts';
import type { KeepHint } from './missed-writes.ts';
import type { RowTask } from './row-tasks.ts';
import type { DurableGroup } from '../owner/durable-answers.ts';
import type { OwnProposals, Wanted } from '../owner/own-proposals.ts';
import type { RowCopies } from '../owner/row-copies.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { OwnerAnswer, OwnerRequest } from '../register/owner-message.ts';
import type { Held, RegisterLimits } from '../register/register-deps.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** What a coordinator needs of the node's view of the cluster; `ClusterView` has it. */
export interface CoordinatorView {
  readonly topology: { readonly epoch: number } | undefined;
  readonly self: MemberId;
  owners(slot: number): Owners;
  nameOf(id: MemberId): string;
  isHealthy(id: MemberId): boolean;
  rttMs(id: MemberId): number;
  learn(from: MemberId, epoch: number): void;
}

/** What it needs of the bus. */
export interface CoordinatorBus {
  request(to: string, outgoing: Outgoing, ended: (outcome: BusOutcome) => void): void;
  ask<T>(to: string, outgoing: Outgoing, asker: Asker<T>, about: T): void;
  /** As `Bus.sendTogether`. */
  sendTogether(to: string, bundle: Bundle): boolean;
}

/** What it needs of this node's owner. States that it hands out are copies. */
export interface CoordinatorOwner {
  /** The whole state, made from a delta against this owner's copy (row-delta.ts). Throws `Miss`, `EngineError`. */
  whole(row: RowName, state: Uint8Array): Uint8Array;
  ask(request: OwnerRequest<Uint8Array>, epoch: number, answer: (answer: OwnerAnswer<Uint8Array>) => void): void;
  /** Answers at once, or does nothing; the answer must not leave before the group is durable. */
  answerNow(request: OwnerRequest<Uint8Array>, epoch: number, group: DurableGroup): OwnerAnswer<Uint8Array> | undefined;
  /** As `Owner.answerPlain`. */
  answerPlain(
    bytes: Uint8Array,
    start: number,
    end: number,
    epoch: number,
    group: DurableGroup,
  ): Uint8Array | undefined;
  isDurable(sequence: number): boolean;
  whenDurable(sequence: number, run: () => void): void;
  held(row: RowName): Held<Uint8Array> | undefined;
  /** As `Owner.baseFor`. */
  baseFor(row: RowName, ballot: Version, wanted: Wanted): Held<Uint8Array> | undefined;
  readonly proposals: Pick<OwnProposals, 'promise' | 'conclude' | 'hidden'>;
  /** Whether this owner has promised to refuse the ballot for all rows of the slot, and so probably the others too. */
  refusesAll(slot: number, ballot: Version): boolean;
  readonly ahead: Pick<RowsAhead, 'expect' | 'touchExpected'>;
}

/** Rows that change together with others (lease/leases.ts). */
export interface RowLeases {
  /** Takes a change of a row that a journal covers; false: none does. */
  take(row: RowName, task: RowTask, deadlineMs: number): boolean;
  /** Whether changes of the slot's rows go into a journal here, or are held back for one. */
  keeps(slot: number): boolean;
  /** The node that writes the journal which covers the slot, and so coordinates its rows; undefined: none does. */
  leaseholderOf(slot: number): MemberId | undefined;
  /** The member has not begun a change of the slot's rows. If it is their writer, nobody else can until its journal is closed. */
  declined(slot: number, member: MemberId): void;
  /** As `leaseholderOf`, if it is one for all these rows. */
  leaseholderFor(rows: Iterable<RowName>): MemberId | undefined;
  /** Whether the member is known to understand journals, in the life that it is in. */
  knows(member: MemberId): boolean;
  /** What has come here and is not answered yet. */
  readonly pending: number;
  /** For INFO. */
  readonly metrics: Readonly<Record<string, number>>;
}

export interface CoordinatorOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random' | 'log'>;
  readonly view: CoordinatorView;
  readonly bus: CoordinatorBus;
  readonly owner: CoordinatorOwner;
  readonly hlc: Hlc;
  /** Of this node, in all its versions. */
  readonly actor: number;
  /** Large collections that this node lacks; without it they are always sent whole. */
  readonly copies?: Pick<RowCopies, 'counts' | 'lacking' | 'isCopied' | 'isBehind' | 'at' | 'missed' | 'want'>;
  /** Whether the member is known to take direct changes, in the life that it is in; default: none is. */
  readonly takesDirect?: (member: MemberId) => boolean;
  /** Whether the member is known to keep the order of a series of requests; default: none is. */
  readonly takesSeries?: (member: MemberId) => boolean;
  /** Records what this node proposes, so that the outcome of a write can be found out later. */
  readonly links?: Pick<LinkRecorder, 'record' | 'needsNewStamp'>;
  /** Keeps a write for an owner that missed it. */
  readonly keepHint?: KeepHint;
  /** The target may lack rows of the slot, and no hint will bring them. */
  readonly giveUp?: (target: MemberId, slot: number) => void;
  readonly limits?: Partial<RegisterLimits>;
}
