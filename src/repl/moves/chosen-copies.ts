/**
 * During a slot move, sends this node's copy of a row to the replicas that lack it. This is done only for a version
 * that is known to be chosen (move-core.ts), so it needs no PREPARE.
 */

import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { isInSystem, type RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest } from '../register/owner-message.ts';
import { compareVersions, equalVersions } from '../../keyspace/versions/version.ts';
import type { ChosenCopy } from './move-core.ts';
import type { Owner } from '../owner/owner.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';

/**
 * Rows up to this size are batched with client requests. Larger rows would delay the client requests, so they are sent
 * at a lower priority.
 */
const BATCHED_BYTES = 4_096;

export interface ChosenCopiesOptions {
  readonly coordinator: Pick<Coordinator, 'deliver'>;
  readonly owner: Pick<Owner, 'held' | 'load'>;
}

export class ChosenCopies {
  private readonly options: ChosenCopiesOptions;

  constructor(options: ChosenCopiesOptions) {
    this.options = options;
  }

  /**
   * Sends this node's copy of the row to the replicas in `copy.to`, and calls `done` once. `done` gets false if one of
   * those replicas has not accepted the row and has no newer version. It also gets false if this node cannot send the
   * row: the local version is not `copy.version`, the row is a large collection, or the row is in the system database.
   */
  send(row: RowName, copy: ChosenCopy, done: (isThere: boolean) => void): void {
    this.copy(row, copy).then(done, () => done(false));
  }

  /** Rejects with an `EngineError`. */
  private async copy(row: RowName, { version, to }: ChosenCopy): Promise<boolean> {
    const { owner } = this.options;
    if (isInSystem(row)) return false;
    let held = owner.held(row);
    if (held === undefined) {
      await owner.load(row);
      held = owner.held(row);
    }
    if (held === undefined || !equalVersions(held.version, version) || isDelta(held.value)) return false;
    const request = { kind: 'accept', row, ballot: version, value: held.value, next: version } as const;
    const answers = await Promise.all(to.map((member) => this.deliver(member, request)));
    return answers.every(Boolean);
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
