/**
 * The engine records that changes of rows write, byte by byte and in their order: by a commit of a single node, and by
 * a replica that accepts the same change. They are on the disks of users, so they stay as they are.
 *
 * `fixtures/row-records.txt` has them as text: after `put` (`replace`: it may take the place of the last record of its
 * key), `delete` or `range` come key and value in hex, with (xx*n) for a byte that is repeated.
 * `node dist/test/repl/register/row-records-written.test.js --write` writes it anew.
 */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { RowHandler } from '../../../src/routing/row-handler.ts';
import { Following } from '../../../src/dispatch/following.ts';
import { hashCommands } from '../../../src/commands/collections/hash.ts';
import { listCommands } from '../../../src/commands/collections/list.ts';
import { setCommands } from '../../../src/commands/collections/set.ts';
import { keyCommands } from '../../../src/commands/keys/key.ts';
import { sortedSetCommands } from '../../../src/commands/sorted-sets/sorted-set.ts';
import { streamCommands } from '../../../src/commands/streams/stream.ts';
import { stringCommands } from '../../../src/commands/strings/string.ts';
import { CommandTable } from '../../../src/commands/table.ts';
import { ELEMENT } from '../../../src/keyspace/cells/elements.ts';
import { deletedRowState, encodeRowState, lockedState, type RowState } from '../../../src/keyspace/state/row-state.ts';
import { encodeMarks, EVERY_DATABASE } from '../../../src/keyspace/state/slot-marks.ts';
import { markRowOf, type RowName, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { rowType } from '../../../src/keyspace/rows/head.ts';
import { Keyspace } from '../../../src/keyspace/rows/keyspace.ts';
import { KeyspaceState } from '../../../src/keyspace/rows/keyspace-state.ts';
import { argsOf, CommandRunner, START_MS } from '../../support/command-runner.ts';
import { MemoryBatch, MemoryStore } from '../../support/memory-store.ts';
import {
  askNow,
  ballot,
  BENCH_MS,
  benchClock,
  benchReplica,
  BenchView,
  rowOf,
  threeMembers,
} from '../replica-bench.ts';

/** Compiled tests stand in dist/test/repl, the file in test/repl/fixtures. */
const FIXTURE = new URL('../../../../test/repl/fixtures/row-records.txt', import.meta.url);

const COLLECTIONS = [...hashCommands, ...listCommands, ...setCommands, ...sortedSetCommands, ...streamCommands];

/** Every type of row in every size, changed in every way that has records of its own. `x*9`: nine times x. */
const CHANGES = `
set string short                      | set string other
set string short px 5000              | set string short px 6000      | persist string          | del string
set edge x*1024                       | pexpire edge 5000             | set edge short px 5000
set long x*1025                       | pexpire long 5000             | pexpire long 6000       | set long y*2000
set long short                        | set long x*1025 px 5000       | del long
hset hash f v                         | hset hash f w g x             | hpexpire hash 900 fields 1 f
hpersist hash fields 1 f              | hpexpire hash 900 fields 1 f  | hdel hash f             | del hash
rpush list a b c                      | lpop list                     | pexpire list 5000       | set list string
sadd set 1 2 3                        | srem set 1                    | srem set 2 3
zadd sorted 1 a 2 b                   | zincrby sorted 3 a            | del sorted
xadd stream 1-1 f v                   | xgroup create stream g 0      | xadd stream 1-2 f v     | xdel stream 1-1
rpush cells a x*600 y*600             | rpush cells b                 | lpop cells              | pexpire cells 5000
lset cells 0 z*600                    | ltrim cells 1 1               | del cells
rpush end x*1100                      | lpop end
rpush over x*1100 y                   | set over string               | rpush new x*1100 y      | set new z*1100
hset fields f x*600 g y*600           | hpexpire fields 900 fields 1 f | hset fields h z        | hdel fields f
sadd members x*600 y*600 z            | srem members z                | del members
zadd scores 1 x*600 2 y*600           | zadd scores 3 x*600           | del scores
xadd log 1-1 f x*1100                 | xadd log 1-2 f v              | xtrim log maxlen 1
`;

function changes(): string[][] {
  const lines = CHANGES.split(/[|\n]/).filter((line) => line.trim() !== '');
  return lines.map((line) =>
    line
      .trim()
      .split(/ +/)
      .map((word) => word.replace(/^(.)\*(\d+)$/, (_, letter: string, times: string) => letter.repeat(Number(times)))),
  );
}

/** What is written to a store, as text, from now on. */
class Journal {
  readonly lines: string[] = [];

  constructor(store: MemoryStore) {
    const write = store.write.bind(store);
    store.write = (batch) => {
      assert.ok(batch instanceof MemoryBatch);
      this.lines.push(...recordsOf(batch));
      return write(batch);
    };
  }

  title(words: readonly string[]): void {
    this.lines.push(`\n> ${words.map((word) => (word.length > 100 ? `${word[0]}*${word.length}` : word)).join(' ')}`);
  }
}

function recordsOf({ bytes, writes, mayReplace }: MemoryBatch): string[] {
  return writes.map((write, i) => {
    if (write.kind === 'range') return `range ${hex(write.from)} ${hex(write.to)}`;
    const key = hex(bytes.subarray(write.start, write.keyEnd));
    if (write.kind === 'delete') return `delete ${key}`;
    const verb = mayReplace && i === writes.length - 1 ? 'replace' : 'put';
    return `${verb} ${key} ${hex(bytes.subarray(write.keyEnd, write.end))}`.trimEnd();
  });
}

function hex(bytes: Uint8Array): string {
  let text = '';
  for (let at = 0; at < bytes.length;) {
    let end = at + 1;
    while (bytes[end] === bytes[at]) end++;
    const byte = (bytes[at] as number).toString(16).padStart(2, '0');
    text += end - at < 8 ? byte.repeat(end - at) : `(${byte}*${end - at})`;
    at = end;
  }
  return text;
}

/** What a single node writes. */
async function byCommit(): Promise<string[]> {
  const runner = new CommandRunner(COLLECTIONS);
  const { keyspace, store } = runner;
  const journal = new Journal(store);
  const run = async (...words: string[]): Promise<void> => {
    journal.title(words);
    const reply = await runner.run(...words);
    assert.doesNotMatch(String(reply), /^-/, words.join(' '));
  };
  for (const words of changes()) await run(...words);

  for (const value of ['short', 'x'.repeat(1025)]) await run('set', `expires ${value.length}`, value, 'px', '5000');
  await run('rpush', 'expires cells', 'x'.repeat(1025));
  await run('pexpire', 'expires cells', '5000');
  await run('hset', 'fields end', 'f', 'v', 'g', 'w');
  await run('hpexpire', 'fields end', '5000', 'fields', '1', 'f');
  runner.nowMs = START_MS + 5_001;
  await run('set', 'expires 5', 'again');
  journal.title(['the sweeps']);
  while (await keyspace.sweepExpired(runner.nowMs));
  while (await keyspace.sweepFields(runner.nowMs));

  journal.title(['a collection that was written ahead']);
  const view = runner.view();
  const row = view.row(Buffer.from('ahead'));
  const cells = keyspace.cellsAhead(row);
  cells.add(ELEMENT, Buffer.from('member'), Buffer.from('value'));
  cells.write();
  view.setWritten(row, rowType.SET, cells, 0);
  keyspace.commit(view);
  keyspace.endCellsAhead(cells);

  runner.client.database = 1;
  await run('set', 'in another database', 'v');
  await run('swapdb', '0', '1');
  await run('flushdb');
  await run('set', 'in another database', 'v');
  await run('flushall');
  return journal.lines;
}

/** What a replica writes that accepts these changes from a coordinator. */
function byAccept(): string[] {
  const store = new MemoryStore();
  const state = new KeyspaceState();
  const hlc = benchClock();
  const replica = benchReplica(store, new BenchView(threeMembers()), state, hlc);
  const keyspace = new Keyspace({ store, state, hlc, actor: 1 });
  const { client, server } = new CommandRunner();
  const clock = { wallMs: () => BENCH_MS, monotonicUs: () => 0 };
  const handler = new RowHandler({
    following: new Following(keyspace.hooks, () => {}),
    keyspace,
    env: { ...server.env, clock },
    notify: server.notify,
    collector: server.collector,
    machine: server.machine,
  });
  const table = new CommandTable([...stringCommands, ...keyCommands, ...COLLECTIONS]);
  const journal = new Journal(store);
  let count = 0;
  const accept = (row: RowName, value: Uint8Array | undefined): void => {
    const version = ballot(count);
    const answer = askNow(replica, { kind: 'accept', row, ballot: version, value, next: version });
    assert.equal(answer.kind, 'accepted');
  };
  const held = (row: RowName): Uint8Array | undefined => replica.held(row)?.value;
  for (const words of changes()) {
    count++;
    journal.title(words);
    const row = rowOf(words[1] === 'create' ? (words[2] as string) : (words[1] as string));
    const args = argsOf(words);
    const command = table.resolve(args);
    assert.ok(command !== undefined);
    // Otherwise XGROUP gives the stream a new version, and no record here would keep an older one.
    handler.watchedStreams.add(row);
    accept(row, handler.runOnRow({ command, args, database: 0 }, client, row, held(row), ballot(count)).state);
  }

  const row = rowOf('row');
  const string: RowState = { type: rowType.STRING, expiresAtMs: 0, modified: ballot(1), value: Buffer.from('value') };
  const lock = { id: { stamp: BENCH_MS, actor: 3 }, slot: 7, lane: 1, deadlineMs: BENCH_MS };
  const steps: Record<string, () => Uint8Array | undefined> = {
    'never written': () => undefined,
    'a lock on a row that was never written': () => lockedState(undefined, lock),
    'a value from before': () => encodeRowState(string),
    'a lock': () => lockedState(held(row), lock),
    siblings: () => encodeRowState({ ...string, siblings: true, value: Buffer.alloc(1100, 1) }),
    'a tombstone': () => deletedRowState(ballot(count)),
    'a row for the flush': () => encodeRowState({ ...string, expiresAtMs: BENCH_MS + 1, value: Buffer.alloc(1100) }),
  };
  for (const [name, stateOf] of Object.entries(steps)) {
    count++;
    journal.title([name]);
    accept(row, stateOf());
  }
  count++;
  journal.title(['a flush mark']);
  const marks = encodeMarks([{ database: EVERY_DATABASE, mark: ballot(count) }]);
  accept(markRowOf(slotOfRow(row)), encodeRowState({ ...string, modified: ballot(count), value: marks }));
  count++;
  journal.title(['a row over one under the mark']);
  accept(row, encodeRowState(string));
  return journal.lines;
}

const isWriting = process.argv.includes('--write');

void test('a commit and a replica write the records that they have always written', async () => {
  const written = ['# by a commit', ...(await byCommit()), '\n# by an owner', ...byAccept(), ''].join('\n');
  if (isWriting) writeFileSync(FIXTURE, written);
  assert.deepEqual(written.split('\n> '), readFileSync(FIXTURE, 'utf8').split('\n> '));
});
