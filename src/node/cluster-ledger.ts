/** Connects the search for lost writes (repl/eventual/conflicts.ts) to the bus. */

import { copyOf } from '../util/bytes.ts';
import type { Bus } from '../cluster/bus.ts';
import { busMethod } from '../cluster/bus-method.ts';
import { priority } from '../cluster/frame.ts';
import type { Env } from '../env/env.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { Ledger } from '../repl/eventual/ledger.ts';
import { Conflicts } from '../repl/eventual/conflicts.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import type { MemberCalls } from './cluster-calls.ts';

interface ConflictsDeps {
  readonly env: Env;
  readonly bus: Bus;
  readonly keeper: TopologyKeeper;
  readonly calls: MemberCalls;
  readonly coordinator: Coordinator;
  readonly ledger: Ledger;
}

export function newLostWrites({ env, bus, keeper, calls, coordinator, ledger }: ConflictsDeps): Conflicts {
  const method = busMethod.LOST_WRITE;
  const lost = new Conflicts({
    view: keeper,
    actor: coordinator.actor,
    ledger,
    wallMs: () => env.clock.wallMs(),
    send: (to, hint, answered) => coordinator.deliverHint(to, hint, answered),
    stateAt: (member, row) =>
      new Promise((resolve) => {
        const request = { kind: 'read', row, digest: false, byReference: true } as const;
        coordinator.deliver(member, request, priority.REPAIR, (answer) => {
          resolve(answer.kind === 'held' ? answer.value : undefined);
        });
      }),
    ask: (member, payload) =>
      new Promise((resolve) => {
        if (!keeper.supports(member, 'lost-writes')) resolve(undefined);
        else calls.ask(keeper.nameOf(member), { method, payload }, (answer) => resolve(answer && copyOf(answer)));
      }),
  });
  calls.serve(method, ({ message }, answer) => answer(lost.answer(message.payload)));
  bus.onHealth((name, isHealthy) => {
    if (!isHealthy) lost.noteDown(name);
  });
  return lost;
}
