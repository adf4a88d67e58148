/**
 * Keeps writers away from the keys of a transaction that only reads (docs/design/reads.md). Each call of `take` is a batch in the
 * style `share`, and all of them end together, so a script can discover its keys one after another.
 */

import { priority } from '../../cluster/frame.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { pushAll } from '../../util/arrays.ts';
import type { StillRows } from '../transactions/reading-transaction.ts';
import type { States } from '../transactions/row-locking.ts';
import type { BatchProposer } from '../batch/batch-proposer.ts';
import { BatchRow } from '../batch/batch-row.ts';
import type { LockedValues } from './locked-values.ts';
import type { RemoteCollections } from '../transactions/remote-collections.ts';
import { giveRemote, isRemote } from './remote-rows.ts';
import type { ReplicaAnswer } from '../register/replica-message.ts';

export class HeldKeys implements StillRows {
  readonly remote: RemoteCollections;
  private readonly proposer: BatchProposer;
  private readonly locked: LockedValues;
  private readonly rows: BatchRow[] = [];
  /** For each batch, a function that commits it. */
  private readonly commits: (() => Promise<void>)[] = [];
  private origin: Version | undefined = undefined;

  constructor(proposer: BatchProposer, locked: LockedValues, remote: RemoteCollections) {
    this.remote = remote;
    this.proposer = proposer;
    this.locked = locked;
  }

  async take(names: readonly RowName[]): Promise<States | undefined> {
    if (names.length > 0 && !(await this.claim(names))) return undefined;
    this.remote.beginRun();
    const givenUp = this.remoteRows().filter((row) => !giveRemote(this.remote, row));
    const states = await this.statesWith(givenUp);
    // Fetching may have shown further commits, which change the other remote rows.
    return states !== undefined && givenUp.length > 0 ? this.take([]) : states;
  }

  /** Like `take` without further keys, but fetches all elements of the collections that this node lacks. */
  takeWhole(): Promise<States | undefined> {
    return this.statesWith(this.remoteRows());
  }

  private remoteRows(): BatchRow[] {
    return this.rows.filter((row) => row.isValid && isRemote(row, this.proposer.deps.view.self));
  }

  private async statesWith(whole: readonly BatchRow[]): Promise<States | undefined> {
    await Promise.all(whole.map((row) => this.fetchWhole(row)));
    if (whole.some(({ wasLocked }) => wasLocked)) await this.locked.resolve(whole);
    return this.rows.every(({ isValid }) => isValid)
      ? new Map(this.rows.map(({ row, state }) => [row, state]))
      : undefined;
  }

  /**
   * Asks the replicas that have reported the row's version. A quorum read could find a later write on a minority, and
   * could not complete it, because that write waits for these very claims.
   */
  private async fetchWhole(row: BatchRow): Promise<void> {
    const { coordinator } = this.proposer.deps;
    const { asked, tally } = row.replicas;
    for (const witness of asked.filter((member) => (tally.bitOf(member) & row.witnesses) !== 0)) {
      const answer = await new Promise<ReplicaAnswer<Uint8Array>>((resolve) =>
        coordinator.deliver(witness, { kind: 'read', row: row.row, digest: false }, priority.CLIENT, resolve),
      );
      if (answer.kind !== 'held' || !equalVersions(answer.version, row.version as Version)) continue;
      if (isDelta(answer.value)) break;
      row.state = row.before = answer.value;
      return;
    }
    row.isValid = false;
  }

  private async claim(names: readonly RowName[]): Promise<boolean> {
    const rows = this.rowsOf(names);
    const id = this.newId();
    if (rows === undefined || id === undefined) return false;
    const urgency = { origin: (this.origin ??= id), takesLarge: true };
    await new Promise<void>((held) => {
      let ended: (() => void) | undefined;
      const run = (ran: (lingers: boolean) => void): void => {
        this.commits.push(
          () =>
            new Promise((resolve) => {
              ended = resolve;
              ran(false);
            }),
        );
        held();
      };
      this.proposer.propose({ id, style: 'share', isThorough: true, urgency, rows, run, end: () => ended?.() });
    });
    pushAll(this.rows, rows);
    await this.locked.resolve(rows);
    return !this.proposer.isClosed;
  }

  async release(): Promise<boolean> {
    for (const row of this.rows) row.isUsed = row.isValid;
    await Promise.all(this.commits.map((commit) => commit()));
    return this.rows.every(({ fate }) => fate === 'ordered');
  }

  private rowsOf(names: Iterable<RowName>): BatchRow[] | undefined {
    const { proposer } = this;
    const choice = proposer.chooseReplicas();
    const rows: BatchRow[] = [];
    for (const name of names) {
      const replicas = proposer.deps.view.replicas(slotOfRow(name));
      const set = choice.of(replicas)?.all;
      if (set === undefined) return undefined;
      const row = new BatchRow(name, set);
      row.needsElements = true;
      rows.push(row);
    }
    return proposer.mayShare ? rows : undefined;
  }

  private newId(): Version | undefined {
    try {
      return this.proposer.deps.coordinator.newVersion();
    } catch (thrown) {
      if (isStorageError(thrown)) return undefined;
      throw thrown;
    }
  }

  get isCurrent(): boolean {
    const { view, coordinator } = this.proposer.deps;
    return this.rows.every((row) => {
      if (!isDelta(row.state) || isRemote(row, view.self)) return true;
      const own = coordinator.held(row.row);
      return own !== undefined && equalVersions(own.version, row.version as Version);
    });
  }
}
