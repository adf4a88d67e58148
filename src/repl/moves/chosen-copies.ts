/**
 * During a slot move, sends a row to the replicas that lack it. This is done only for a version that is known to be
 * chosen (move-core.ts), so it needs no PREPARE, and does not compete with the writes of clients.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { isInSystem, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest } from '../register/replica-message.ts';
import type { Held } from '../register/register-deps.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import type { ChosenCopy } from './move-core.ts';
import type { Replica } from '../replica/replica.ts';
import { decodeRowState, isDelta } from '../../keyspace/state/row-state.ts';

/**
 * Rows up to this size are batched with client requests. Larger rows would delay the client requests, so they are sent
 * at a lower priority.
 */
const BATCHED_BYTES = 4_096;

export interface ChosenCopiesOptions {
  readonly view: Pick<ClusterView, 'self' | 'replicas' | 'isHealthy'>;
  readonly coordinator: Pick<Coordinator, 'deliver'>;
  readonly replica: Pick<Replica, 'held' | 'load'>;
  /**
   * Called with the bytes of a row that all its recipients together have received. A copy that one of them refuses is
   * not counted, because the no-op write that follows it is.
   */
  sent(row: RowName, bytes: number): void;
}

export class ChosenCopies {
  private readonly options: ChosenCopiesOptions;

  constructor(options: ChosenCopiesOptions) {
    this.options = options;
  }

  /**
   * Sends the row to the replicas in `copy.to`, and calls `done` once. `done` gets true if each of them now has
   * `copy.version` or a newer version. Large collections and rows of the system database are not sent.
   */
  send(row: RowName, copy: ChosenCopy, done: (isThere: boolean) => void): void {
    this.copy(row, copy).then(done, () => done(false));
  }

  /** Rejects with an `EngineError`. */
  private async copy(row: RowName, { version, to }: ChosenCopy): Promise<boolean> {
    if (isInSystem(row)) return false;
    const held = await this.readFromSource(row, to);
    const order = held === undefined ? -1 : compareVersions(held.version, version);
    // A client has written the row since it was listed. That write went to the incoming replicas too.
    if (order > 0) return await this.haveReached(row, version, to);
    if (held === undefined || order < 0 || isDelta(held.value)) return false;
    const request = { kind: 'accept', row, ballot: version, value: held.value, next: version } as const;
    const answers = await Promise.all(to.map((member) => this.deliver(member, request)));
    if (!answers.every(Boolean)) return false;
    this.options.sent(row, to.length * movedBytes(row, held.value));
    return true;
  }

  /** Reads this node's copy or, if it is no replica of the row, that of a replica which is not known to lack it. */
  private readFromSource(row: RowName, lacking: readonly MemberId[]): Promise<Held<Uint8Array> | undefined> {
    const { view, replica } = this.options;
    const sources = view.replicas(slotOfRow(row)).current.filter((id) => !lacking.includes(id) && view.isHealthy(id));
    if (sources.includes(view.self)) return heldAfterLoad(replica, row);
    return sources[0] === undefined ? Promise.resolve(undefined) : this.read(sources[0], row, false);
  }

  private async haveReached(row: RowName, version: Version, members: readonly MemberId[]): Promise<boolean> {
    const answers = await Promise.all(members.map((member) => this.read(member, row, true)));
    return answers.every((held) => held !== undefined && compareVersions(held.version, version) >= 0);
  }

  private read(from: MemberId, row: RowName, digest: boolean): Promise<Held<Uint8Array> | undefined> {
    return new Promise((answered) => {
      const request = { kind: 'read', row, digest, byReference: !digest } as const;
      this.options.coordinator.deliver(from, request, priority.CLIENT, (answer) => {
        answered(answer.kind === 'held' ? answer : undefined);
      });
    });
  }

  private deliver(to: MemberId, request: AcceptRequest<Uint8Array>): Promise<boolean> {
    const level = (request.value?.length ?? 0) <= BATCHED_BYTES ? priority.CLIENT : priority.REPAIR;
    return new Promise((answered) => {
      this.options.coordinator.deliver(to, request, level, (answer) => {
        const hasNewer = answer.kind === 'conflict' && compareVersions(answer.held, request.ballot) >= 0;
        answered(answer.kind === 'accepted' || hasNewer);
      });
    });
  }
}

/** Returns this node's copy of a row, or undefined if it does not serve the row. Rejects with an `EngineError`. */
export async function heldAfterLoad(
  replica: ChosenCopiesOptions['replica'],
  row: RowName,
): Promise<Held<Uint8Array> | undefined> {
  const held = replica.held(row);
  if (held !== undefined) return held;
  await replica.load(row);
  return replica.held(row);
}

/** Returns the bytes that a new replica of the row receives, including the elements to which the state only refers. */
export function movedBytes(row: RowName, state: Uint8Array | undefined): number {
  const elements = isDelta(state) ? (decodeRowState(state).cells?.size ?? 0) : 0;
  return row.length + (state?.length ?? 0) + elements;
}
