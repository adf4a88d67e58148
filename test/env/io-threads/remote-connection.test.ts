/** The main thread's end of a connection, with a thread that is as slow as the test wants. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { INPUT_WINDOW_BYTES, order, OUTPUT_WINDOW_BYTES, report } from '../../../src/env/io-threads/records.ts';
import { RemoteConnection } from '../../../src/env/io-threads/remote-connection.ts';

test('while the mailbox is full, input and output wait for their turn, and the end comes last', () => {
  const sent: number[] = [];
  const line = new Set<RemoteConnection>();
  const mailbox = { hasRoom: false, send: (kind: number) => void sent.push(kind) };
  const host = {
    mailbox,
    blockedBytes: 0,
    outputWindowBytes: OUTPUT_WINDOW_BYTES,
    awaitRoom: (waiting: RemoteConnection) => void line.add(waiting),
    forget: () => {},
  };
  let drains = 0;
  const connection = new RemoteConnection(1, host, () => ({ onData() {}, onDrain: () => drains++, onClose() {} }));
  connection.open({ peer: 'peer:1', local: 'local:1' });

  const read = { kind: report.DATA, id: 1, value: 0, length: INPUT_WINDOW_BYTES };
  connection.received({ ...read, view: () => new Uint8Array(read.length), copyTo() {} });
  assert.deepEqual([sent, line.size], [[], 1]);
  assert.equal(connection.write(Buffer.from('reply')), false);
  connection.end();
  assert.deepEqual([sent, connection.unsentBytes], [[], 5]);

  mailbox.hasRoom = true;
  connection.onRoom();
  assert.deepEqual([sent, connection.unsentBytes, drains], [[order.READ, order.WRITE, order.END], 0, 1]);
});
