/** The tests' decoder goes on where an incomplete reply has stopped it. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeReply, Incomplete } from './resp-decoder.ts';

const REPLY = Buffer.from(
  '*4\r\n$2\r\nab\r\n%2\r\n+k\r\n*2\r\n:1\r\n*0\r\n+l\r\n~1\r\n_\r\n*1\r\n*1\r\n$0\r\n\r\n:7\r\n',
);

test('a reply that arrives in pieces of any size is decoded as if it had come at once', () => {
  for (let piece = 1; piece < REPLY.length; piece++) {
    // The first piece follows another reply, which the client then drops.
    let decoded = decodeReply(Buffer.concat([Buffer.from('+OK\r\n'), REPLY.subarray(0, piece)]), 5);
    for (let end = 2 * piece; decoded instanceof Incomplete; end += piece)
      decoded = decodeReply(REPLY.subarray(0, end), 0, 'text', decoded);
    assert.deepEqual(decoded, decodeReply(REPLY, 0), `pieces of ${piece} bytes`);
  }
});

test('complete elements are not decoded again', () => {
  const earlier = decodeReply(Buffer.from('*2\r\n+a\r\n'), 0);
  assert.ok(earlier instanceof Incomplete);
  assert.deepEqual(
    decodeReply(Buffer.from('*2\r\n????+b\r\n'), 0, 'text', earlier),
    decodeReply(Buffer.from('*2\r\n+a\r\n+b\r\n'), 0),
  );
});
