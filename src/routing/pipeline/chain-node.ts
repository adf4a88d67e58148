/**
 * One node in the chain of a batch: it takes its part, passes the rest on, and finishes its part when the answer comes
 * back. This is linear two-phase commit (Gray 1978), in which the nodes agree on the cut (docs/design/batches.md).
 *
 * Invariants:
 * - The batch takes effect in the tick in which the last node runs its part. All other nodes hold their keys then.
 * - A chain never waits for a claim, and a node releases its own claims. So chains cannot deadlock.
 * - A node that does not learn the cut writes nothing.
 */

import type { Answer } from '../../cluster/bus.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import type { CommandTable } from '../../commands/table.ts';
import { loneRowNameOf } from '../../keyspace/rows/row-namer.ts';
import type { BatchProposer } from '../../repl/batch/batch-proposer.ts';
import { EMPTY, pooledCopy } from '../../util/bytes.ts';
import type { Client, ClientContext } from '../../dispatch/client.ts';
import { standInFor } from '../../dispatch/no-connection.ts';
import type { Server } from '../../dispatch/server-state.ts';
import type { ClusterLevels } from '../../dispatch/cluster/cluster-levels.ts';
import { isPlainKey } from '../plain-keys.ts';
import { isPlainCommand } from '../sole-replica.ts';
import {
  type ChainItem,
  type ChainRequest,
  cutOf,
  decodeChain,
  encodeChain,
  encodeCut,
  type ItemResolver,
  nextMember,
  withResults,
} from './chain-message.ts';
import { ChainPart, type ChainPartDeps } from './chain-part.ts';

export interface ChainNodeDeps extends Pick<ChainPartDeps, 'sole' | 'replica'> {
  readonly levels: Pick<ClusterLevels, 'storesAsWritten'>;
  readonly server: Server;
  readonly table: CommandTable<ClientContext>;
  readonly proposer: BatchProposer;
}

export class ChainNode {
  private readonly deps: ChainNodeDeps & ChainPartDeps;
  private readonly resolver: ItemResolver;
  /** For RESP2 and RESP3. */
  private readonly standIns: readonly Client[];

  constructor(deps: ChainNodeDeps) {
    const { server, table } = deps;
    const { keyspace } = server;
    this.deps = { ...deps, view: keyspace.newView(), draft: keyspace.newView() };
    this.standIns = [false, true].map((isResp3) => standInFor(server, { isResp3, database: 0 }));
    this.resolver = {
      commandOf: (args) => {
        const command = table.resolve(args);
        return command?.keys !== undefined && isPlainCommand(command) ? command : undefined;
      },
      rowAt: (database, { bytes, starts, ends }, i) =>
        loneRowNameOf(keyspace.physicalDatabase(database), bytes, starts[i] as number, ends[i] as number),
    };
  }

  /** Whether this node's settings allow chains. */
  get isOn(): boolean {
    const { sole, proposer, server, levels } = this.deps;
    return sole.isOn && !proposer.isClosed && isPlainKey(server, levels.storesAsWritten);
  }

  /** Answers CHAIN. Throws `DamagedError`. */
  serve(payload: Uint8Array, answer: Answer): void {
    const [items, request] = decodeChain(pooledCopy(payload), this.resolver);
    const { coordinator } = this.deps.proposer.deps;
    const { id, expiry, isResp3, isCompact } = request;
    // After the expiry, the client's node may have concluded that the writes were not made.
    const isInTime = id === 0 || (coordinator.observe(id) && coordinator.newestStamp <= expiry);
    const { context } = this.standIns[Number(isResp3)] as Client;
    if (isInTime && this.isOn)
      this.run(items, request, context, (behind) => answer(withResults(behind, items, isCompact)));
    else answer(encodeCut(0));
  }

  /** Calls `done` with the answer of the nodes behind this one, once the items before its cut have durable results. */
  run(
    items: readonly ChainItem[],
    request: ChainRequest,
    context: ClientContext,
    done: (behind: Uint8Array) => void,
  ): void {
    const { proposer, replica } = this.deps;
    const part = new ChainPart(this.deps, items, context);
    const next = nextMember(request);
    const end = (answer: Uint8Array): void =>
      replica.whenDurable(part.sequence, () => {
        proposer.pending--;
        done(answer);
      });
    proposer.pending++;
    if (next === undefined) {
      end(encodeCut(part.start(request.cut, undefined)));
      return;
    }
    const set = proposer.deps.replica.openOwn();
    const finish = (answer: Uint8Array): void =>
      part.commit(cutOf(answer) ?? 0, () => {
        replica.claims.close(set);
        end(answer);
      });
    const cut = part.start(request.cut, set);
    if (cut === 0) finish(encodeCut(0));
    else {
      proposer.ask(next, busMethod.CHAIN, encodeChain(request, cut), (answer) => {
        if (typeof answer === 'string') finish(answer === 'unsent' ? encodeCut(0) : EMPTY);
        else finish(pooledCopy(answer));
      });
    }
  }
}
