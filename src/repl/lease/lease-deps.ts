/**
 * What leases need from the rest of the node, and the calls through which they reach other replicas and the journal.
 */

import { type ClusterView, worthWaitingMs } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctReplicas, type Replicas } from '../../cluster/replicas.ts';
import { monotonicMs, type Env } from '../../env/env.ts';
import { journalRowOf, type RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { HashTrees } from '../replica/hash-trees.ts';
import type { Replica } from '../replica/replica.ts';
import type { Span } from '../replica/span.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import type { LatePeers } from './late-peers.ts';
import { LEASE_LIMITS, PATIENCES } from './lease-limits.ts';
import { type LeaseMessage, LEASE, LEASE_NEWS } from './lease-message.ts';
import type { Peers } from '../../cluster/peers.ts';
import type { Hooks } from '../../util/hooks.ts';
import type { SlotRange } from '../replica/slot-list.ts';
import type { WriteInterest } from '../coordinator/row-tasks.ts';

export interface LeaseDeps {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly view: ClusterView;
  readonly coordinator: Coordinator;
  readonly replica: Replica;
  readonly trees: HashTrees;
  readonly late: LatePeers;
  /** Whether the member could relay when it was last connected, or has not been connected yet. */
  hadRelay(member: MemberId): boolean;
  /** Whether the setting `cluster-leases` allows a lease on the slots of `span`. */
  isAllowed(span: Span): boolean;
  /** Computes the slot's Merkle hashes if they are unknown. The promise resolves even if the computation fails. */
  know(slot: number): Promise<void>;
  /** Whether this node is the slot's coordinator. */
  coordinates(slot: number): boolean;
  /** Whether this node's own clients need no lease in the slot, because it is the sole replica (routing/sole-runner.ts). */
  runsAlone(slot: number): boolean;
  readonly hooks: Hooks;
  readonly peers: Pick<Peers, 'ask' | 'tell'>;
  /** Resolves to the rows in which the member differs from this node, or to undefined unless they are few. */
  differences(member: MemberId, slots: readonly SlotRange[], timeoutMs: number): Promise<RowName[] | undefined>;
  /** Reports to anti-entropy that the member may lack rows of these slots. */
  suspect(member: MemberId, slots: readonly SlotRange[]): void;
  readonly interest: WriteInterest;
}

/**
 * Computes the next state of a journal's register. The function is called once per attempt, with that attempt's ballot.
 */
export type JournalChange = (state: Uint8Array | undefined, ballot: Version) => Uint8Array | undefined;

interface JournalWriteOptions {
  readonly timeoutMs?: number;
  /** While this holds, the write fails rather than retry against another proposer. */
  readonly mayYield?: () => boolean;
  /** As in `RowTask`. */
  readonly isImpatient?: boolean;
}

/** Makes one write to the register of the journal at `home`. */
export async function writeJournal(
  { env, coordinator }: LeaseDeps,
  home: number,
  change: JournalChange,
  { timeoutMs = LEASE_LIMITS.journalWriteMs, mayYield, isImpatient = false }: JournalWriteOptions = {},
): Promise<ChangeOutcome<undefined>> {
  // Yield first. The caller may be in the middle of a request at this node's replica, and the write must not re-enter
  // the replica's code.
  await Promise.resolve();
  return await new Promise((done) => {
    const task = {
      elements: 'here',
      isImpatient,
      nextState: change,
      done,
      get passOn() {
        return mayYield?.() === true ? () => done({ kind: 'no-quorum' }) : undefined;
      },
    } as const;
    coordinator.submit(journalRowOf(home), task, monotonicMs(env.clock) + timeoutMs);
  });
}

export function otherReplicas({ view }: LeaseDeps, replicas: Replicas): readonly MemberId[] {
  return distinctReplicas(replicas).filter((member) => member !== view.self);
}

/** Returns a time limit for the lease at `home`, at the round trips that are measured now. */
export function limitMs({ view }: LeaseDeps, home: number, limit: keyof typeof PATIENCES): number {
  return LEASE_LIMITS[limit] + Math.ceil(PATIENCES[limit] * worthWaitingMs(view, view.replicas(home).current));
}

/** Resolves with the replica's answer, or with undefined if there is none. */
export function askReplica(deps: LeaseDeps, to: MemberId, message: LeaseMessage): Promise<Uint8Array | undefined> {
  const timeoutMs = limitMs(deps, message.slot, 'requestTimeoutMs');
  return deps.peers.ask(to, LEASE, message, { timeoutMs });
}

export function notifyReplicas(deps: LeaseDeps, replicas: Replicas, message: LeaseMessage): void {
  for (const member of otherReplicas(deps, replicas)) deps.peers.tell(member, LEASE_NEWS, message);
}
