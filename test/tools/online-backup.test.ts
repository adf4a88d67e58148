import assert from 'node:assert/strict';
import { test } from 'node:test';
import { warnOfPart, whenComplete } from '../../src/tools/online-backup.ts';

/** What is printed for a node that says these numbers of rows to copy, one after the other, and how often it is asked. */
async function waitFor(told: readonly (number | undefined)[]): Promise<{ lines: string[]; asked: number }> {
  const lines: string[] = [];
  let asked = 0;
  const call = (...words: readonly string[]): Promise<string> => {
    assert.deepEqual(words, ['INFO', 'coordination']);
    const rows = told[Math.min(asked++, told.length - 1)];
    return Promise.resolve(`# Coordination\r\nchanges:7\r\n${rows === undefined ? '' : `rows_to_copy:${rows}\r\n`}`);
  };
  await whenComplete(
    { call },
    (line) => lines.push(line),
    () => Promise.resolve(),
  );
  return { lines, asked };
}

void test('a backup waits until the node has every row, and says when it goes on without', async () => {
  assert.deepEqual(await waitFor([undefined]), { lines: [], asked: 1 });
  assert.deepEqual(await waitFor([0]), { lines: [], asked: 1 });
  const waited = await waitFor([512, 40, 0]);
  assert.equal(waited.asked, 3);
  assert.match(waited.lines.join('\n'), /^waiting .*\(512\)$/);
  const { lines } = await waitFor([3]);
  assert.match(lines.at(-1) ?? '', /NOT COMPLETE.*\(3\)/);
});

void test('a node that has only a part of the keys is not taken for the cluster', async () => {
  const told = async (size: number, replicas: number): Promise<string> => {
    const lines: string[] = [];
    const answer = `cluster_enabled:1\r\ncluster_size:${size}\r\ncluster_replicas:${replicas}\r\n`;
    await warnOfPart({ call: () => Promise.resolve(answer) }, (line) => lines.push(line));
    return lines.join('\n');
  };
  assert.match(
    await told(5, 3),
    /ONLY PART OF THE DATA: the cluster has 5 nodes, and each key is on 3 of them\n.*--server/,
  );
  assert.equal(await told(3, 3), '');
  const alone: string[] = [];
  await warnOfPart({ call: () => Promise.reject(new Error('no cluster')) }, (line) => alone.push(line));
  assert.deepEqual(alone, []);
});
