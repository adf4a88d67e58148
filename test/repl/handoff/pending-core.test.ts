import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { retryMs } from '../../../src/background/retry.ts';
import { mergePending, type PendingSiblings, pendingWrite } from '../../../src/keyspace/versions/pending-siblings.ts';
import {
  type CausalContext,
  contextOfRead,
  EMPTY_ROW,
  mergeSiblings,
  NO_CONTEXT,
  removeSiblings,
  type SiblingRow,
  writeSibling,
} from '../../../src/keyspace/versions/siblings.ts';
import { PendingCore, type PendingEvent } from '../../../src/repl/handoff/pending-core.ts';
import { must } from '../../../src/util/assert.ts';
import { EMPTY } from '../../../src/util/bytes.ts';
import { Prng } from '../../sim/prng.ts';

const ROW = 'row';
const seeds = fc.nat(1_000_000);

function stampsOf({ values }: SiblingRow): number[] {
  return values.map(({ dot }) => dot.stamp);
}

/** A node with one key, whose deliveries the test carries out. */
class Writer {
  hasMajority = true;
  readonly core = new PendingCore(() => this.hasMajority);
  inFlight: PendingSiblings | undefined = undefined;
  private nowMs = 0;

  step(event: PendingEvent): void {
    for (const effect of this.core.step(event, (this.nowMs += retryMs.DELIVERY))) {
      if (effect.kind === 'deliver') this.inFlight = effect.pending;
    }
  }

  answer(isMerged: boolean): void {
    this.inFlight = undefined;
    this.step({ kind: 'answer', row: ROW, isMerged });
  }

  /** What a read at this node shows, given a replica's copy. */
  shown(copy: SiblingRow): SiblingRow {
    return mergeSiblings(copy, this.core.pendingOf(ROW)?.siblings ?? EMPTY_ROW);
  }
}

void test('whatever is delayed, lost or repeated, exactly the values that no writer has seen remain', () => {
  fc.assert(
    fc.property(seeds, (seed) => {
      const random = new Prng(seed);
      const writers = [new Writer(), new Writer()];
      const copies = [EMPTY_ROW];
      const reads = [EMPTY_ROW];
      const sent: PendingSiblings[] = [];
      const alive = new Set<number>();
      const register = (): SiblingRow => copies.at(-1) as SiblingRow;
      const finish = (writer: Writer, isMerged: boolean): void => {
        if (writer.inFlight === undefined) return;
        sent.push(writer.inFlight);
        if (isMerged) copies.push(mergePending(register(), writer.inFlight));
        writer.answer(isMerged);
      };
      for (let stamp = 1; stamp < 120; stamp++) {
        const actor = random.below(writers.length);
        const writer = writers[actor] as Writer;
        const dice = random.next();
        if (dice < 0.4) {
          const read = random.pick(reads.slice(-4));
          const value = random.chance(0.7) ? EMPTY : undefined;
          const context = contextOfRead(read);
          if (dice < 0.3)
            writer.step({ kind: 'write', row: ROW, write: pendingWrite({ stamp, actor }, context, value), bytes: 1 });
          else if (value === undefined) copies.push(removeSiblings(register(), context));
          else copies.push(writeSibling(register(), context, { dot: { stamp, actor: 9 }, value, expiresAtMs: 0 }));
          for (const seen of stampsOf(read)) alive.delete(seen);
          if (value !== undefined) alive.add(stamp);
        } else if (dice < 0.7) reads.push(writer.shown(random.pick(copies)));
        else if (dice < 0.85) finish(writer, random.chance(0.5));
        else if (dice < 0.9 && sent.length > 0) copies.push(mergePending(register(), random.pick(sent)));
        else writer.hasMajority = !writer.hasMajority;
      }
      for (const writer of writers) {
        writer.hasMajority = true;
        writer.step({ kind: 'wake' });
        while (writer.core.size > 0) finish(writer, true);
        assert.equal(writer.core.bytes, 0);
      }
      assert.deepEqual(stampsOf(register()), [...alive]);
      assert.deepEqual(register().dots, []);
    }),
    { numRuns: 100 },
  );
});

void test('neither the record nor the context grows with the number of writes in a partition', () => {
  const writer = new Writer();
  writer.hasMajority = false;
  let context: CausalContext = NO_CONTEXT;
  for (let stamp = 1; stamp < 500; stamp++) {
    // Each write uses the context from before the previous one, as with two clients that take turns.
    const next = contextOfRead(writer.shown(EMPTY_ROW));
    writer.step({ kind: 'write', row: ROW, write: pendingWrite({ stamp, actor: 1 }, context, EMPTY), bytes: 1 });
    context = next;
  }
  const { siblings } = must(writer.core.pendingOf(ROW), 'the writes are pending');
  assert.ok(siblings.dots.length <= 3 && context.dots.length <= 3);
});

void test('the merge of sibling sets is commutative, associative and idempotent', () => {
  fc.assert(
    fc.property(seeds, (seed) => {
      const random = new Prng(seed);
      const sites = [EMPTY_ROW, EMPTY_ROW, EMPTY_ROW];
      const states = [EMPTY_ROW];
      for (let stamp = 1; stamp < 30; stamp++) {
        const actor = random.below(sites.length);
        const [own, other] = [sites[actor] as SiblingRow, random.pick(states)];
        const dot = { stamp, actor };
        const next = random.pick([
          mergeSiblings(own, other),
          mergeSiblings(own, pendingWrite({ stamp, actor: actor + 10 }, contextOfRead(other), EMPTY).siblings),
          removeSiblings(own, contextOfRead(other)),
          writeSibling(own, contextOfRead(other), { dot, value: EMPTY, expiresAtMs: 0 }),
        ]);
        states.push((sites[actor] = next));
      }
      const [a, b, c] = [random.pick(states), random.pick(states), random.pick(states)];
      assert.deepEqual(mergeSiblings(a, b), mergeSiblings(b, a));
      assert.deepEqual(mergeSiblings(mergeSiblings(a, b), c), mergeSiblings(a, mergeSiblings(b, c)));
      assert.deepEqual(mergeSiblings(a, a), { ...a, takesMerges: true });
    }),
    { numRuns: 100 },
  );
});
