/** What a leaseholder runs in its rounds, and how the rest of the node reaches a lease. routing/relay/ is the other side. */

import type { MemberId } from '../../cluster/member.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { hook } from '../../util/hooks.ts';
import type { RunReceipt } from '../lineage/edge-recorder.ts';
import type { RoundRows } from './round-rows.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import type { LeaseStarter } from './lease-starter.ts';

/** What work waits for if a round could run none of it: the disk, the release of a lock, or just the next round. */
export type Wait = Promise<unknown> | { readonly lockedUntilMs: number } | 'next';

/** Unless it is `chosen` or `uncertain`, the work has had no effect. `unleased` means that the lease has ended. */
export type WorkOutcome = 'chosen' | 'uncertain' | 'no-quorum' | 'overloaded' | 'unleased';

export const SEVERAL_SLOTS = -1;

/** Commands that have arrived together from one node, and are answered together. */
export interface RoundWork {
  /** The slot of one of its keys. */
  readonly slot: number;
  readonly origin: MemberId;
  /** The replica that wants the answer along with the entry (coordinator/learner-reply.ts), or 0. */
  readonly learner: MemberId;
  readonly deadlineMs: number;
  readonly commands: number;
  /** How many of its requests would be transactions without the lease. */
  readonly transactions: number;
  /** The number of commands in its other requests. */
  readonly plainCommands: number;
  /** Yields the slot of each transaction's declared keys, or `SEVERAL_SLOTS`. */
  slotsOfTransactions(): Iterable<number>;
  /** Runs the commands. A round may run them again, and only the last run counts. */
  run(rows: RoundRows): Wait | undefined;
  /** Called when the last run is proposed. Returns what lets another node find its answer after a failure. */
  proposed(rows: RoundRows): RunReceipt | undefined;
  /** The last run is chosen once the learner has accepted this version of the journal. */
  tellLearner(version: Version, home: number): void;
  /** Called once. */
  end(outcome: WorkOutcome): void;
}

/** A lease that this node believes to take work. */
export interface LeaseAddress {
  readonly holder: MemberId;
  readonly home: number;
  has(slot: number): boolean;
}

export interface WorkLeases {
  leaseOf(slot: number): LeaseAddress | undefined;
  /** Queues the work at this node's lease, or ends it as `unleased`. */
  submit(work: RoundWork): void;
  /** Records whether a lease has taken the work that this node has sent to it. */
  noteAnswer(lease: LeaseAddress, isTaken: boolean): void;
  /** Tells a member that is no replica of the slot's lease, if there is one. */
  advertise(slot: number, to: NodeName): void;
  /** Advertises this node's lease on the slot to the origin of some work, if that has assumed another home slot. */
  correct(slot: number, assumed: { readonly origin: MemberId; readonly anchor: number }): void;
  readonly starter: LeaseStarter;
}

export const WORK_LEASES = hook<WorkLeases>('leases for work', 'cluster');
