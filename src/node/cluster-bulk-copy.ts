/** Connects the two ends of bulk copies (repl/moves/bulk-copy.ts) to the node and to the bus. */

import { EMPTY, utf8 } from '../util/bytes.ts';
import { busMethod, METHOD_FAILED } from '../cluster/bus-method.ts';
import { decodeBulkRequest } from '../repl/moves/bulk-message.ts';
import { BulkSource } from '../repl/moves/bulk-source.ts';
import { BulkTarget } from '../repl/moves/bulk-target.ts';
import type { SlotMoveDeps } from '../repl/moves/slot-move.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import type { MemberCalls } from './cluster-calls.ts';
import type { ClusterRows, NodeStorage } from './cluster-rows.ts';

interface BulkEndsOptions extends NodeStorage {
  readonly keeper: TopologyKeeper;
  readonly calls: MemberCalls;
  readonly rows: ClusterRows;
}

export class BulkEnds {
  private readonly options: BulkEndsOptions;
  private readonly source: BulkSource;
  private readonly target: BulkTarget;

  constructor(options: BulkEndsOptions) {
    const { env, engine: store, state, identity, server, keeper, rows } = options;
    const { replica, repair } = rows;
    this.options = options;
    const shared = { env, store, replica, trees: repair.trees, know: (slot: number) => repair.know(slot) };
    this.source = new BulkSource({ ...shared, state, view: keeper, newId: () => identity.hlc.next(), ask: this.ask });
    this.target = new BulkTarget({ ...shared, keyspace: server.keyspace });
  }

  /** Sends a request of a move to a member, which may be this node. */
  readonly ask: SlotMoveDeps['ask'] = (to, request, answered) => {
    const { keeper, rows } = this.options;
    if (to !== keeper.self || request.method !== busMethod.BULK_COPY) rows.ask(to, request, answered);
    else void this.source.answer(decodeBulkRequest(request.payload), request.epoch).then(answered);
  };

  serve(): void {
    const { calls } = this.options;
    calls.serve(busMethod.BULK_COPY, ({ message }, answer) => {
      void this.source.answer(decodeBulkRequest(message.payload), message.epoch).then((told) => {
        if (told === undefined) answer(utf8('this node cannot send these slots now'), METHOD_FAILED);
        else answer(told);
      });
    });
    calls.serve(busMethod.BULK_PART, ({ from, message }, answer) => {
      void this.target.take(from, message.payload, message.epoch).then((isStored) => {
        if (isStored) answer(EMPTY);
        else answer(utf8('this node cannot store these keys now'), METHOD_FAILED);
      });
    });
  }

  close(): void {
    this.source.close();
    this.target.close();
  }
}
