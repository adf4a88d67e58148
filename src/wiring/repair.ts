/** Anti-entropy (repl/repair/): compares replicas by their Merkle trees, and copies the rows that differ. */

import { priority } from '../cluster/frame.ts';
import type { MemberId } from '../cluster/member.ts';
import type { Handler } from '../cluster/peers.ts';
import { Failed, STARTING } from '../cluster/rpc.ts';
import { isAnyMoving } from '../cluster/slot-stretches.ts';
import type { ClusterKernel } from '../kernel/kernel.ts';
import { defineClusterModule } from '../kernel/module.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import type { Version } from '../keyspace/versions/version.ts';
import { AntiEntropy } from '../repl/repair/anti-entropy.ts';
import { LACKING, OwedRows } from '../repl/repair/owed-rows.ts';
import { RETURNED, ReturningMembers } from '../repl/repair/returning-members.ts';
import { RowDeficit } from '../repl/repair/row-deficit.ts';
import { TREE, type TreeRequest, TreeAnswers } from '../repl/repair/tree-answers.ts';
import { TreeBuilder } from '../repl/repair/tree-builder.ts';
import { AGING_MS } from '../repl/replica/delta-log.ts';
import { ownsAll } from '../repl/replica/replica-endpoint.ts';
import type { Replica } from '../repl/replica/replica.ts';
import { coordinatorModule } from './coordinator.ts';
import { handoffModule } from './handoff.ts';
import { replicaModule } from './replica.ts';

const NO_TREES = new Failed('this node cannot serve the Merkle trees of these slots now');

export const repairModule = defineClusterModule({
  name: 'repair',
  needs: { replica: replicaModule, coordinator: coordinatorModule, handoff: handoffModule },
  methods: [TREE, LACKING, RETURNED],
  create(kernel, needs) {
    const { env, engine, state, peers, bus, keeper: view } = kernel;
    const { timers, jobs } = env;
    const { replica, copies, trees } = needs.replica;
    const { coordinator } = needs.coordinator;
    const { hints } = needs.handoff;
    const versionAt = (at: MemberId, row: RowName, told: (version: Version | undefined) => void): void =>
      coordinator.deliver(at, { kind: 'read', row, digest: true }, priority.REPAIR, (answer) =>
        told(answer.kind === 'held' ? answer.version : undefined),
      );
    const askTrees = (to: MemberId, request: TreeRequest): Promise<Uint8Array | undefined> =>
      peers.ask(to, TREE, request);
    const writeDelayMs = (): number => engine.writeDelayMs;
    const owed = new OwedRows({ jobs, view, peers });
    const entropy = new AntiEntropy({
      env,
      jobs,
      view,
      values: engine,
      peers,
      askTrees,
      versionAt,
      writeDelayMs,
      writeNoOp: (row, done) => coordinator.repairByNoOpWrite(row, done),
      hintsBetween: (member) => Math.max(hints.count(member), owed.of(member)),
      takesWrites: (member) => (member === view.self ? engine.refusal === undefined : !hints.isRefusing(member)),
      caughtUp: (member) => hints.caughtUp(member),
    });
    const deficit = new RowDeficit({ jobs, view, peers, slots: () => entropy.unverifiedSlots });
    const walk = { store: engine, state, timers };
    const builder = new TreeBuilder({ jobs, view, walk, trees, isThere: (slot) => replica.isThere(slot) });
    const answerTrees = treeHandler(kernel, replica, new TreeAnswers({ trees, walk }));
    const owedTo = (member: MemberId): number => Math.max(hints.count(member), entropy.lackingAt(member));
    const returning = new ReturningMembers({
      env,
      view,
      peers,
      owes: (member) => owedTo(member) > 0,
      isFit: () => coordinator.isReady && !needs.replica.isRecovering() && copies.lacking === 0,
      setBehind: (names) => bus.delays.setBehind(names),
    });
    const isCaughtUp = ({ id }: { readonly id: MemberId }): boolean =>
      id === view.self ? copies.lacking === 0 : view.isHealthy(id) && owedTo(id) === 0;
    jobs.every({ name: 'delta-aging', intervalMs: AGING_MS }, () => {
      const { members = [], slots = [] } = view.topology ?? {};
      if (members.every(isCaughtUp) && !isAnyMoving(slots)) copies.deltas.age();
    });
    bus.onHealth((name, isHealthy) => returning.healthChanged(name, isHealthy));
    peers.serve(RETURNED, (owes, { from }) => returning.answer(from, owes));
    // The hints and the trees are loaded only when the needed modules have started.
    let hasStarted = false;
    peers.serve(TREE, (request, origin) => (hasStarted ? answerTrees(request, origin) : STARTING));
    peers.serve(LACKING, (_request, { from }) => {
      const asker = view.topology?.members.find(({ identity }) => identity === from)?.id ?? 0;
      return hasStarted ? owedTo(asker) : STARTING;
    });
    return {
      entropy,
      owed,
      returning,
      builder,
      versionAt,
      askTrees,
      /** Builds the slot's Merkle tree now, if it is missing. Also resolves if the tree cannot be built. */
      async know(slot: number): Promise<void> {
        if (!trees.isKnown(slot) && replica.isThere(slot)) await builder.build(slot);
      },
      /** The number of rows that this node is known to lack. It is at least 1 while the node may lack others. */
      rowsToCopy(): number {
        // These counts overlap, so they are not added up.
        const known = Math.max(entropy.lackingHere, owed.total, copies.lacking);
        return known === 0 ? 0 : Math.max(known, deficit.total);
      },
      async start() {
        hasStarted = true;
        await entropy.start();
      },
      stop() {
        returning.close();
        return entropy.close();
      },
    };
  },
});

function treeHandler(
  { engine, keeper }: ClusterKernel,
  replica: Replica,
  answers: TreeAnswers,
): Handler<TreeRequest, Uint8Array> {
  return async (request, { epoch }) => {
    const slots = request.kind === 'rows' ? [{ from: request.slot, end: request.slot + 1 }] : request.slots;
    const isOurs = (): boolean => ownsAll(replica, keeper.topology, slots, epoch);
    if (!isOurs()) return NO_TREES;
    const sequence = engine.lastSequence;
    const answer = await answers.answer(request);
    await new Promise<void>((resolve) => replica.whenDurable(sequence, resolve));
    return isOurs() ? answer : NO_TREES;
  };
}
