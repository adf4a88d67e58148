/** Stores the definitions of all search indexes (the catalog, search/catalog.ts) in one replicated register. */

import { failureText, UNCERTAIN, UNREAD_INDEXES } from '../../../commands/errors-cluster.ts';
import { CommandError } from '../../../commands/errors.ts';
import { CATALOG_KEY } from '../../../commands/keys/index-catalog.ts';
import { sleep } from '../../../env/env.ts';
import { rowType } from '../../../keyspace/rows/head.ts';
import { SYSTEM_DATABASE } from '../../../keyspace/rows/row-key.ts';
import { rowNameOf } from '../../../keyspace/rows/row-namer.ts';
import { decodeRowState, deletedRowState, encodeRowState } from '../../../keyspace/state/row-state.ts';
import { ZERO_VERSION } from '../../../keyspace/versions/version.ts';
import { ONE, QUORUM } from '../../../repl/coordinator/level.ts';
import type { RowChange } from '../../../repl/coordinator/row-tasks.ts';
import type { ChangeOutcome } from '../../../repl/register/register-deps.ts';
import { EMPTY } from '../../../util/bytes.ts';
import type { Client } from '../../client.ts';
import { type CatalogChange, decodeCatalog, encodeCatalog } from '../../search/catalog.ts';
import type { SharedCatalog, StoredCatalog } from '../../search/catalog-store.ts';
import type { ClusterRunner } from '../cluster-runner.ts';

const ROW = rowNameOf(SYSTEM_DATABASE, CATALOG_KEY, 0, CATALOG_KEY.length);

/**
 * The shortest pause before a failed change of the catalog is retried. The actual pause is random, up to twice this
 * long, so that competing nodes do not collide again.
 */
const RETRY_MS = 10;

/**
 * The result of applying a change to the catalog: whether the catalog was changed, or the exception that was thrown.
 */
type Verdict = boolean | { readonly thrown: unknown };

export class CatalogRegister implements SharedCatalog {
  private readonly run: ClusterRunner;

  constructor(run: ClusterRunner) {
    this.run = run;
  }

  get isShared(): boolean {
    return !this.run.isAlone;
  }

  acceptsStale(client: Client): boolean {
    const level = this.run.levels.levelOf(client, ROW, true);
    return level.takesAnyCopy === true || level.name === 'session' || level.name === 'local-quorum';
  }

  async read({ mayBeStale }: { readonly mayBeStale: boolean }): Promise<StoredCatalog> {
    const { run } = this;
    if (run.server.cluster?.topology === undefined) throw new CommandError(UNREAD_INDEXES);
    // Read the catalog at level `one` only if no majority is reachable, because such a read could miss an index that
    // the client has just created.
    const level = mayBeStale && !run.hasMajority(ROW) ? ONE : QUORUM;
    const read = await run.reader.readLater(ROW, { level, elements: 'whole', deadlineMs: run.deadlineMs() });
    if (read.kind !== 'done') throw new CommandError(UNREAD_INDEXES);
    return storedOf(read.state);
  }

  async change(change: CatalogChange): Promise<void> {
    const { coordinator, server, systemRows } = this.run;
    const deadlineMs = this.run.deadlineMs();
    for (let isRepeated = false; ;) {
      const proposal = proposalOf(change, isRepeated);
      const outcome = await new Promise<ChangeOutcome<Verdict>>((done) => {
        coordinator.change(ROW, proposal, deadlineMs, done);
      });
      if (outcome.kind === 'done') {
        if (typeof outcome.reply !== 'boolean') throw outcome.reply.thrown;
        if (outcome.reply || isRepeated) await systemRows.rereadElsewhere();
        return;
      }
      isRepeated ||= outcome.kind === 'uncertain';
      if (coordinator.nowMs() >= deadlineMs) throw new CommandError(isRepeated ? UNCERTAIN : failureText(outcome.kind));
      await sleep(server.env.timers, RETRY_MS * (1 + server.env.random.next()));
    }
  }
}

/**
 * Turns a change of the catalog into a write of its register. The write runs inside the proposer, which must not see
 * exceptions. So an exception from `change` is caught and returned as the write's reply.
 */
function proposalOf(change: CatalogChange, isRepeated: boolean): RowChange<Verdict> {
  return (state, modified) => {
    try {
      const before = decodeCatalog(storedOf(state).value);
      const after = change(before, isRepeated);
      if (after === before) return { state, reply: false };
      if (after.length === 0) return { state: deletedRowState(modified), reply: true };
      const value = encodeCatalog(after);
      return { state: encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified, value }), reply: true };
    } catch (thrown) {
      return { state, reply: { thrown } };
    }
  };
}

function storedOf(state: Uint8Array | undefined): StoredCatalog {
  const decoded = state === undefined ? undefined : decodeRowState(state);
  return decoded?.type === rowType.STRING ? decoded : { modified: ZERO_VERSION, value: EMPTY };
}
