/** Stores each shared value (dispatch/shared/) in one replicated register. */

import { retryMs } from '../../background/retry.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { NOT_JOINED, UNCERTAIN, failureText } from '../../commands/errors-cluster.ts';
import { CommandError } from '../../commands/errors.ts';
import { sleep } from '../../env/env.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { deletedRowState, encodeRowState, decodeRowState } from '../../keyspace/state/row-state.ts';
import { ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { ONE, QUORUM } from '../../repl/coordinator/level.ts';
import type { RowChange } from '../../repl/coordinator/row-tasks.ts';
import type { ChangeOutcome } from '../../repl/register/register-deps.ts';
import type { Client } from '../../dispatch/client.ts';
import type { ClusterRunner } from '../../routing/cluster-runner.ts';
import type { SharedRegisters, Stored, StoredChange } from '../../dispatch/shared/shared-store.ts';
import { copyOf } from '../../util/bytes.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';

export const REREAD = method({
  name: 'REREAD',
  number: 27,
  since: '967697f',
  route: 'any → all',
  purpose: 'read the shared values again, such as users, functions and indexes',
  request: wire.nothing,
  answer: wire.nothing,
});

export class ClusterRegisters implements SharedRegisters {
  private readonly runner: ClusterRunner;
  private readonly view: ClusterView;
  private readonly peers: Peers;

  constructor(runner: ClusterRunner, view: ClusterView, peers: Peers) {
    this.view = view;
    this.runner = runner;
    this.peers = peers;
  }

  get isShared(): boolean {
    return !this.runner.router.isAlone;
  }

  acceptsStale(client: Client, row: RowName): boolean {
    const level = this.runner.levels.levelOf(client, row, true);
    return level.takesAnyCopy === true || level.name === 'session' || level.name === 'local-quorum';
  }

  async read(row: RowName, { mayBeStale }: { readonly mayBeStale: boolean }): Promise<Stored | undefined> {
    const { runner } = this;
    if (this.view.topology === undefined) return undefined;
    // A read at level `one` could miss the client's own change, so it is the last resort.
    const level = mayBeStale && !runner.hasMajority(row) ? ONE : QUORUM;
    const read = await runner.reader.readLater(row, { level, elements: 'whole', deadlineMs: runner.deadlineMs() });
    return read.kind === 'done' ? storedOf(read.state) : undefined;
  }

  async change(row: RowName, change: StoredChange): Promise<Stored['bytes']> {
    const { coordinator, server } = this.runner;
    if (this.view.topology === undefined) throw new CommandError(NOT_JOINED);
    const deadlineMs = this.runner.deadlineMs();
    for (let isRepeated = false; ;) {
      const proposal = proposalOf(change, isRepeated);
      const outcome = await new Promise<ChangeOutcome<Stored['bytes']>>((done) => {
        coordinator.change(row, proposal, deadlineMs, done);
      });
      if (outcome.kind === 'done') return outcome.reply;
      isRepeated ||= outcome.kind === 'uncertain';
      // The pause is random, so that nodes do not collide again.
      await sleep(server.env.timers, retryMs.REQUEST * (1 + server.env.random.next()));
      if (server.isClosing || coordinator.nowMs() >= deadlineMs) {
        throw new CommandError(isRepeated ? UNCERTAIN : failureText(outcome.kind));
      }
    }
  }

  announce(): Promise<unknown> {
    return this.peers.askOthers(REREAD, null);
  }
}

function proposalOf(change: StoredChange, isRepeated: boolean): RowChange<Stored['bytes']> {
  return (state, modified) => {
    const before = storedOf(state).bytes;
    const value = change(before, isRepeated);
    if (value === before) return { state, reply: value };
    if (value === undefined) return { state: deletedRowState(modified), reply: value };
    return { state: encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified, value }), reply: value };
  };
}

function storedOf(state: Uint8Array | undefined): Stored {
  if (state === undefined) return { modified: ZERO_VERSION, bytes: undefined };
  const { type, modified, value } = decodeRowState(state);
  return { modified, bytes: type === rowType.STRING ? copyOf(value) : undefined };
}
