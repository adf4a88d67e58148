/** Connects a node's `Outcomes` (repl/forwarding/) to the bus and to its rows. */

import { copyOf } from '../util/bytes.ts';
import type { Bus } from '../cluster/bus.ts';
import { busMethod } from '../cluster/bus-method.ts';
import type { Env } from '../env/env.ts';
import { Outcomes } from '../repl/forwarding/outcomes.ts';
import type { KeyspaceState } from '../keyspace/rows/keyspace-state.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import type { MemberCalls } from './cluster-calls.ts';
import type { Identity } from './identity.ts';

interface OutcomesDeps {
  readonly env: Env;
  readonly bus: Bus;
  readonly keeper: TopologyKeeper;
  readonly calls: MemberCalls;
  readonly identity: Identity;
  readonly state: KeyspaceState;
}

export function newOutcomes({ env, bus, keeper, calls, identity, state }: OutcomesDeps): Outcomes {
  const method = busMethod.OUTCOME;
  const outcomes = new Outcomes({
    env,
    view: keeper,
    hlc: identity.hlc,
    ask: (to, payload, timeoutMs) =>
      new Promise((resolve) => {
        calls.ask(keeper.nameOf(to), { method, payload }, (answer) => resolve(answer && copyOf(answer)), timeoutMs);
      }),
    tell: (to, payload) => calls.tell(keeper.nameOf(to), method, payload),
  });
  state.listen(outcomes.edges);
  bus.beforeEachFlush(() => outcomes.edges.flush());
  calls.serve(method, ({ message }, answer) => answer(outcomes.answer(message.payload)));
  calls.hear(method, (payload) => outcomes.hear(payload));
  return outcomes;
}
