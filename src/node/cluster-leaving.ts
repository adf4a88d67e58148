/** Connects a member's promise before its removal (repl/topology/leaving.ts) to the bus, and to the writes that it stores. */

import { busMethod, METHOD_FAILED } from '../cluster/bus-method.ts';
import type { Engine } from '../engine/engine.ts';
import { type Env, messageOf } from '../env/env.ts';
import type { Hints } from '../repl/handoff/hints.ts';
import type { PendingWrites } from '../repl/handoff/pending-writes.ts';
import { Leaving } from '../repl/topology/leaving.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import { copyOf, utf8 } from '../util/bytes.ts';
import type { MemberCalls } from './cluster-calls.ts';

/** The member writes its manifest before it answers. */
const ANSWER_TIMEOUT_MS = 3_000;

interface LeavingParts {
  readonly env: Env;
  readonly engine: Engine;
  readonly keeper: TopologyKeeper;
  readonly calls: MemberCalls;
}

export function newLeaving(
  { env, engine, keeper, calls }: LeavingParts,
  rows: { readonly pending: PendingWrites; readonly hints: Hints },
): Leaving {
  const leaving = new Leaving({
    log: env.log,
    values: engine,
    keeper,
    undelivered: () => rows.pending.size + rows.hints.undelivered(),
    ask: ({ identity }, payload) =>
      new Promise((resolve) => {
        const request = { method: busMethod.LEAVE, payload };
        calls.ask(identity, request, (answer) => resolve(answer && copyOf(answer)), ANSWER_TIMEOUT_MS);
      }),
  });
  calls.serve(busMethod.LEAVE, ({ message }, answer) => {
    leaving.answer(message.payload).then(
      (bytes) => answer(bytes),
      (error: unknown) => answer(utf8(messageOf(error)), METHOD_FAILED),
    );
  });
  return leaving;
}
