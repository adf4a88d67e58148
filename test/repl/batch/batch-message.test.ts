/** The wire format of CLAIM and COMMIT. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { DamagedError } from '../../../src/util/byte-cursor.ts';
import { SYSTEM_DATABASE } from '../../../src/keyspace/rows/row-key.ts';
import { rowNameOf } from '../../../src/keyspace/rows/row-namer.ts';
import {
  type ClaimAnswer,
  type ClaimRequest,
  decodeClaim,
  decodeCommit,
  decodeGrants,
  encodeClaim,
  encodeCommit,
  encodeGrants,
} from '../../../src/repl/batch/batch-message.ts';

const ACTOR = 65_537;
const state = fc.uint8Array();
const version = fc.record({ stamp: fc.maxSafeNat(), actor: fc.nat() });
const ballot = fc.record({ stamp: fc.maxSafeNat(), actor: fc.constant(ACTOR) });
const maybe = <T>(value: fc.Arbitrary<T>) => fc.option(value, { nil: undefined });
const few = <T>(value: fc.Arbitrary<T>) => fc.array(value, { maxLength: 3 });

/** A message survives the reuse of its bytes, and is refused if it is cut short or has a byte too many. */
function checkCodec<T>(
  messages: fc.Arbitrary<T>,
  encode: (message: T) => Uint8Array,
  decode: (bytes: Uint8Array, sent: T) => T,
): void {
  fc.assert(
    fc.property(messages, fc.nat(), (message, end) => {
      const bytes = encode(message);
      assert.throws(() => decode(bytes.subarray(0, end % bytes.length), message), DamagedError);
      assert.throws(() => decode(Uint8Array.of(...bytes, 0), message), DamagedError);
      const decoded = decode(bytes, message);
      bytes.fill(0xff);
      assert.deepEqual(structuredClone(decoded), structuredClone(message));
    }),
  );
}

void test('CLAIM is decoded as it was encoded', () => {
  const row = fc.uint8Array().map((key) => rowNameOf(0, key, 0, key.length));
  const wants = fc.constantFrom('version', 'state', 'whole');
  const items = few(fc.record({ row, ballot: maybe(ballot), have: maybe(version), wants, value: maybe(state) }));
  const style = fc.constantFrom('look', 'direct', 'hold');
  checkCodec(
    fc.record({ style, id: ballot, lifetimeMs: fc.nat(), lingers: fc.boolean(), items }),
    encodeClaim,
    decodeClaim,
  );
});

void test('the answer to CLAIM is decoded as it was encoded', () => {
  const grant = fc.oneof(
    fc.constantFrom('same', 'refused', 'busy'),
    fc.record({ version, hasState: fc.constant(true), state: maybe(state) }),
    fc.record({ version, hasState: fc.constant(false), state: fc.constant(undefined) }),
  );
  const grants = fc.array(grant, { minLength: 2 });
  const answers = fc.record({ isAtOnce: fc.boolean(), reserved: few(fc.nat(1)), newestStamp: fc.maxSafeNat(), grants });
  checkCodec<ClaimAnswer>(answers, encodeGrants, (bytes, sent) => decodeGrants(bytes, sent.grants.length));
});

void test('the terms of a read, and the mark in its answer, are decoded as they were encoded', () => {
  const mark = { process: 0xffff_fffe, writes: 2 ** 40 };
  const reading = { rank: { stamp: 7, actor: ACTOR }, takesLarge: true, since: mark };
  for (const style of ['look', 'share', 'catch-up'] as const) {
    const request = { style, id: { stamp: 1, actor: ACTOR }, lifetimeMs: 1, lingers: false, items: [], reading };
    assert.deepEqual(decodeClaim(encodeClaim(request)), request);
  }
  const answer = { isAtOnce: true, reserved: [], newestStamp: 1, grants: [], stillness: { isStill: true, mark } };
  assert.deepEqual(decodeGrants(encodeGrants(answer), 0), answer);
});

void test('COMMIT is decoded as it was encoded', () => {
  const writes = few(fc.record({ item: fc.nat(), value: state }));
  checkCodec(
    fc.record({ id: version, lingers: fc.boolean(), isInDoubt: fc.boolean(), writes }),
    encodeCommit,
    decodeCommit,
  );
});

void test('invalid keys, styles and items are refused', () => {
  const request: ClaimRequest = {
    style: 'look',
    id: { stamp: 1, actor: ACTOR },
    lifetimeMs: 1,
    lingers: false,
    items: [],
  };
  for (const row of ['', rowNameOf(SYSTEM_DATABASE, Uint8Array.of(97), 0, 1)]) {
    const item = { row, ballot: undefined, have: undefined, wants: 'state', value: undefined } as const;
    assert.throws(() => decodeClaim(encodeClaim({ ...request, items: [item] })), /invalid key/);
  }
  assert.throws(() => decodeClaim(encodeClaim(request).with(0, 5)), /unknown style/);
  const answer = { isAtOnce: true, reserved: [], newestStamp: 1, grants: ['same'] } as const;
  assert.throws(() => decodeGrants(encodeGrants({ ...answer, reserved: [1] }), 1), /unknown item/);
  assert.throws(() => decodeGrants(encodeGrants(answer).fill(6, -1), 1), /unknown kind/);
});
