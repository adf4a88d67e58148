import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { BulksReply } from '../../src/commands/collections/bulks-reply.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../src/util/byte-cursor.ts';
import { Args } from '../../src/commands/args.ts';
import { replyBytes } from '../../src/commands/reply-size.ts';
import {
  decodeForward,
  encodeFailure,
  encodeForward,
  encodeForwardAnswer,
  type ForwardedOutcome,
  outcomeOf,
  outcomeOnRow,
} from '../../src/routing/codecs/forward-codec.ts';
import {
  decodeTransaction,
  encodeTransaction,
  encodeTransactionReply,
  readTransactionReply,
} from '../../src/routing/codecs/transaction-codec.ts';
import { type Effects, type Ran, Run } from '../../src/dispatch/effects/run.ts';
import { topicKind } from '../../src/dispatch/pubsub/pubsub-topics.ts';
import { rowType } from '../../src/keyspace/rows/head.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { ranBytes } from '../../src/routing/codecs/run-codec.ts';
import { writeReplyValue } from '../../src/routing/codecs/reply-codec.ts';
import {
  BigNumberReply,
  BooleanReply,
  DoubleReply,
  ErrorReply,
  MapReply,
  NO_REPLY,
  NULL_ARRAY,
  OK,
  type Reply,
  SetReply,
  SimpleString,
  VerbatimReply,
} from '../../src/commands/reply.ts';

const ROW = '\u0001\u0002\u0000key\u0000';
const { stats } = new FakeCluster({ nodes: 1 }).node(1).server;

function decodeAnswer(bytes: Uint8Array, isCompact = true, isExec = false): ForwardedOutcome<Ran> {
  return outcomeOnRow(new ByteReader(bytes).compact(isCompact), { keys: [ROW], stats: stats.commands }, isExec);
}

/** A run as its client's node sees it. */
function arrived(reply: Reply, effects: Partial<Effects> = {}): Run {
  return Object.assign(new Run(reply), effects, { wasElsewhere: true });
}

const version = fc.record({ stamp: fc.maxSafeNat(), actor: fc.nat(0xffff_ffff) }, { noNullPrototype: true });
const word = fc.uint8Array({ maxLength: 80 });

const command = fc.record({ database: fc.nat(0xffff), words: fc.array(word, { minLength: 1, maxLength: 6 }) });
const request = fc.record({
  isResp3: fc.boolean(),
  isExec: fc.boolean(),
  isCompact: fc.boolean(),
  leftMs: fc.nat(0xffff_ffff),
  learner: fc.nat(0xffff_ffff),
  // The first two bytes are a slot.
  row: fc.uint8Array({ minLength: 4, maxLength: 60 }).map(([first = 0, ...rest]) => {
    return Buffer.from([first & 0x3f, ...rest]).toString('latin1');
  }),
  marks: fc.array(
    fc.record({ live: fc.boolean(), stamp: fc.maxSafeNat(), actor: fc.nat(0xffff_ffff) }, { noNullPrototype: true }),
    {
      maxLength: 3,
    },
  ),
  commands: fc.array(command, { minLength: 1, maxLength: 3 }),
});

function wordsOf(args: Args): string[] {
  return Array.from({ length: args.count }, (_, i) => args.text(i));
}

void test('a request comes back as it was', () => {
  fc.assert(
    fc.property(request, (given) => {
      const commands = (given.isExec ? given.commands : given.commands.slice(0, 1)).map(({ database, words }) => ({
        database,
        args: Args.of(...words),
      }));
      const read = decodeForward(encodeForward({ ...given, commands }));
      assert.equal(read.isResp3, given.isResp3);
      assert.equal(read.isExec, given.isExec);
      assert.equal(read.isCompact, given.isCompact);
      assert.equal(read.leftMs, given.leftMs);
      assert.equal(read.learner, given.learner);
      assert.equal(read.row, given.row);
      assert.deepEqual(read.marks, given.isExec ? given.marks : []);
      assert.deepEqual(
        read.commands.map((each) => [each.database, wordsOf(each.args)]),
        commands.map((each) => [each.database, wordsOf(each.args)]),
      );
    }),
  );
});

void test('a transaction and its reply come back as they were', () => {
  const rows = fc.dictionary(
    fc.string({ maxLength: 20 }),
    request.map(({ marks }) => marks),
    { minKeys: 1, maxKeys: 4 },
  );
  fc.assert(
    fc.property(request, rows, version, fc.uint8Array({ maxLength: 90 }), (given, marked, at, noise) => {
      const { isResp3, isCompact, leftMs, isExec: yields } = given;
      const named = new Map(
        Object.entries(marked).map(([key, marks]) => [`\x01\x02\0${Buffer.from(key).toString('latin1')}\0`, marks]),
      );
      const commands = given.commands.map(({ database, words }) => ({ database, args: Args.of(...words) }));
      const bytes = encodeTransaction({ isResp3, isCompact, leftMs, yields, rows: named, commands });
      const read = decodeTransaction(bytes);
      assert.deepEqual([read.isResp3, read.leftMs, read.yields, read.rows], [isResp3, leftMs, yields, named]);
      const withLearner = Uint8Array.of(
        3,
        (bytes[1] as number) | 2,
        ...bytes.subarray(2, 6),
        0,
        0,
        0,
        7,
        ...bytes.subarray(6),
      );
      assert.deepEqual(decodeTransaction(withLearner).rows, named, 'the request of an earlier release');
      assert.deepEqual(
        read.commands.map((each) => [each.database, wordsOf(each.args)]),
        commands.map((each) => [each.database, wordsOf(each.args)]),
      );
      assert.throws(() => decodeTransaction(bytes.subarray(0, -1)), DamagedError);
      const empty = encodeTransaction({ isResp3, isCompact, leftMs, rows: new Map(), commands });
      assert.throws(() => decodeTransaction(empty), DamagedError);
      try {
        decodeTransaction(Uint8Array.of(3, ...noise));
      } catch (thrown) {
        assert.ok(thrown instanceof DamagedError);
      }
      const written = new Map([...named.keys()].map((row) => [row, at]));
      const decode = (answer: Uint8Array): unknown =>
        outcomeOf(new ByteReader(answer).compact(isCompact), (from) => readTransactionReply(from, stats.commands));
      const result = { ran: [arrived(1), arrived('two')], written };
      const zero = { stamp: 0, actor: 0 };
      assert.deepEqual(decode(encodeTransactionReply(result, isCompact)), { kind: 'done', version: zero, result });
      for (const wrong of [[], [[1], 2], 'x', [['a', 1, 2], 3]]) {
        assert.deepEqual(decode(encodeForwardAnswer(zero, new Run(wrong), isCompact)), { kind: 'uncertain' });
      }
    }),
  );
});

const leaf: fc.Arbitrary<Reply> = fc.oneof(
  fc.constantFrom<Reply>(OK, null, NULL_ARRAY, NO_REPLY, new BooleanReply(true), new BooleanReply(false)),
  fc.maxSafeInteger(),
  fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
  fc.string(),
  fc.uint8Array({ maxLength: 40 }),
  fc.string().map((text) => new SimpleString(text)),
  fc.uint8Array({ maxLength: 20 }).map((bytes) => new ErrorReply(Buffer.from(bytes).toString('latin1'))),
  fc.double({ noNaN: true }).map((value) => new DoubleReply(value)),
  fc.bigInt().map((value) => new BigNumberReply(value.toString())),
  fc.string().map((text) => new VerbatimReply('mkd', text)),
  fc.uint8Array().map((bytes) => new VerbatimReply('x  ', Buffer.from(bytes).toString(), bytes)),
);

const reply: fc.Arbitrary<Reply> = fc.letrec<{ any: Reply }>((tie) => ({
  any: fc.oneof(
    { depthSize: 'small' },
    leaf,
    fc.array(tie('any'), { maxLength: 4 }),
    fc.array(tie('any'), { maxLength: 3 }).map((members) => new SetReply(members)),
    fc.array(fc.tuple(tie('any'), tie('any')), { maxLength: 3 }).map((entries) => new MapReply(entries)),
  ),
})).any;

void test('an outcome comes back as it was, every kind of reply in it', () => {
  fc.assert(
    fc.property(version, reply, fc.boolean(), (of, given, isCompact) => {
      const result = arrived(given);
      const answer = encodeForwardAnswer(of, result, isCompact);
      assert.deepEqual(decodeAnswer(answer, isCompact), { kind: 'done', version: of, result });
    }),
  );
  for (const kind of ['no-quorum', 'uncertain', 'overloaded'] as const) {
    assert.deepEqual(decodeAnswer(encodeFailure({ kind })), { kind });
  }
});

void test('every kind of effect comes back, and an earlier release gets only the replies', () => {
  const stat = stats.commands.named('get');
  assert.ok(stat !== undefined);
  const effects: Effects = {
    hits: 300,
    misses: 2,
    changes: 1,
    written: [{ row: ROW, type: rowType.DELETED, isSeen: true, lostDeadlineMs: 2 ** 41 }],
    readsNothing: true,
    notes: [{ kind: topicKind.SHARD, channel: Uint8Array.of(1), message: Uint8Array.of(2, 3) }],
    scriptCalls: [{ stat, calls: 3, failed: 1, rejected: 2, totalUs: 70_000 }],
    workUs: 129,
  };
  const at = { stamp: 1, actor: 1 };
  const result = [arrived('a', effects), arrived('b')];
  const answer = encodeForwardAnswer(at, result, true);
  assert.deepEqual(decodeAnswer(answer, true, true), { kind: 'done', version: at, result });
  assert.ok(answer.length <= ranBytes(result));
  for (let end = 0; end < answer.length; end++)
    assert.deepEqual(decodeAnswer(answer.subarray(0, end), true, true), { kind: 'uncertain' });
  assert.deepEqual(encodeForwardAnswer(at, result, false), encodeForwardAnswer(at, new Run(['a', 'b']), false));
});

void test('a long reply comes back with the same bytes', () => {
  for (const kind of ['array', 'set', 'map'] as const) {
    for (const count of [0, 2, 20_000]) {
      const long = new BulksReply(kind);
      for (let i = 0; i < count; i++) long.add(Buffer.from(`string ${i}`));
      const outcome = decodeAnswer(encodeForwardAnswer({ stamp: 1, actor: 1 }, new Run(long), true));
      assert.ok(outcome.kind === 'done' && outcome.result instanceof Run);
      const { reply: back } = outcome.result;
      assert.ok(back instanceof BulksReply);
      assert.deepEqual([back.kind, back.count], [kind, count]);
      assert.deepEqual(Buffer.concat(back.chunks()), Buffer.concat(long.chunks()));
    }
  }
});

void test('what is cut, longer or changed is damage or another message, never a crash', () => {
  const encoded = encodeForward({
    isResp3: false,
    isExec: true,
    isCompact: true,
    leftMs: 5_000,
    learner: 2,
    row: '\u0001\u0002\u0000key\u0000',
    marks: [{ live: true, stamp: 7, actor: 9 }],
    commands: [{ database: 1, args: Args.of('set', 'key', 'value') }],
  });
  for (let end = 0; end < encoded.length; end++) {
    assert.throws(() => decodeForward(encoded.subarray(0, end)), DamagedError);
  }
  assert.throws(() => decodeForward(Buffer.concat([encoded, Buffer.from('x')])), DamagedError);
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
      for (const decode of [decodeForward, decodeAnswer]) {
        try {
          decode(bytes);
        } catch (thrown) {
          assert.ok(thrown instanceof DamagedError, String(thrown));
        }
      }
    }),
  );
});

void test('a row of a slot that there is not is damage: it would end the node that looks for its replicas', () => {
  const given = {
    leftMs: 1,
    learner: 0,
    row: '\u0040\u0000\u0000key\u0000',
    marks: [],
    isResp3: false,
    isCompact: false,
  };
  const commands = [{ database: 0, args: Args.of('get', 'key') }];
  for (const isExec of [false, true]) {
    assert.throws(() => decodeForward(encodeForward({ ...given, isExec, commands })), DamagedError);
  }
});

test('a reply is never longer than it is said to be, if it was made in slices too', () => {
  const reply = new BulksReply('map');
  for (let i = 0; i < 5_000; i++) reply.add(Buffer.from(`field ${i}`));
  const out = new ByteWriter();
  writeReplyValue(out, ['0', reply]);
  assert.ok(out.length <= replyBytes(['0', reply]));
});
