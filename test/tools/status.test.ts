/** `kvorum status`: what it makes of a cluster's answers. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Args } from '../../src/commands/args.ts';
import { CommandLog } from '../../src/dispatch/observe/slowlog-ring.ts';
import { findingsOf } from '../../src/tools/status/findings.ts';
import {
  type ClusterFacts,
  fieldsIn,
  hotKeysIn,
  type Member,
  membersIn,
  type NodeFacts,
  slowCommandsIn,
  slowReadersIn,
  stallIn,
} from '../../src/tools/status/node-facts.ts';
import { statusText } from '../../src/tools/status/status-text.ts';

const GIB = 2 ** 30;
const NOW_MS = 1_800_000_000_000;

const HEALTHY = {
  kvorum_version: '1.0.0',
  writes_refused: 'no',
  disk_free_bytes: String(100 * GIB),
  tables_bytes: String(GIB),
  last_backup_time: String(NOW_MS / 1000 - 3_600),
  wal_bytes: '0',
  used_memory_rss: String(GIB),
  total_system_memory: String(8 * GIB),
  db0: 'keys=1200,expires=3,avg_ttl=7',
  db3: 'keys=34,expires=0,avg_ttl=0',
};

function member(address: string, changed: Partial<Member> = {}): Member {
  const alive = { status: 'alive', isReachable: true, votes: true, slots: 16_384, slotsShare: 1, version: '1.0.0' };
  return { id: `id-of-${address}`, address, ...alive, ...changed };
}

function node(
  address: string,
  info: Readonly<Record<string, string>> = {},
  changed: Partial<NodeFacts> = {},
): NodeFacts {
  const fields = new Map(Object.entries({ ...HEALTHY, ...info }));
  const quiet = {
    contact: 'answers' as const,
    failure: undefined,
    slowReaders: [],
    slowCommands: [],
    slowSeconds: 60,
    hotKeys: [],
  };
  return { address, member: member(address), info: fields, ...quiet, ...changed };
}

function cluster(nodes: readonly NodeFacts[], info: Readonly<Record<string, string>> = {}): ClusterFacts {
  const fields = { cluster_id: 'abc', cluster_state: 'ok', cluster_replicas: '3', ...info };
  return { cluster: new Map(Object.entries(fields)), nodes };
}

const DEAD = { status: 'dead', isReachable: false };

/** Of a node that nobody reaches. */
const ABSENT = { contact: 'absent' as const, info: new Map<string, string>(), failure: 'it is dead' };

/** The problems found, and then the notices. */
function found(facts: ClusterFacts): { problems: string[]; notices: string[] } {
  const all = findingsOf(facts, NOW_MS);
  return {
    problems: all.filter(({ isProblem }) => isProblem).map(({ what }) => what),
    notices: all.filter(({ isProblem }) => !isProblem).map(({ what }) => what),
  };
}

void test('a healthy cluster has a line for each node and nothing to say', () => {
  const facts = cluster([node('a:1'), node('b:1'), node('c:1')], { cluster_size: '3' });
  assert.deepEqual(findingsOf(facts, NOW_MS), []);
  const text = statusText(facts, []);
  assert.match(text, /3 nodes, 3 copies of each key, every slot is served/);
  assert.match(text, /^a:1 +ok +100 % +1,234 +1\.0 GiB +100\.0 GiB/m);
  assert.match(text, /nothing is wrong$/);
});

void test('a dead node is named, with the command that replaces it', () => {
  const gone = { ...ABSENT, member: member('b:1', DEAD) };
  const facts = cluster([node('a:1'), node('b:1', {}, gone)], { cluster_slots_short_of_replicas: '16384' });
  const [first, ...more] = findingsOf(facts, NOW_MS);
  assert.equal(first?.what, 'b:1 is dead');
  assert.match(first?.remedy ?? '', /kvorum cluster replace b:1 NEW --server a:1/);
  assert.deepEqual(more, [
    {
      isProblem: true,
      what: '16384 slots have fewer live copies than the 3 they should have',
      remedy: 'do not stop further nodes until they have them again',
    },
  ]);
  const text = statusText(facts, []);
  assert.match(text, /2 nodes, fewer than 3 live copies of each key, every slot is served/);
  assert.match(text, /^b:1 +dead /m);
});

void test('a busy node is not to be started again, though others hold it for dead', () => {
  const slow = { words: 'EVAL …', kind: 'eval', ms: 5_000, secondsAgo: 2, client: 'reports' };
  const busy = node('b:1', {}, { member: member('b:1', DEAD), slowCommands: [slow] });
  const facts = cluster([node('a:1'), busy]);
  const findings = findingsOf(facts, NOW_MS);
  assert.deepEqual(
    findings.map(({ isProblem, what }) => [isProblem, what]),
    [
      [true, 'b:1 is busy: it answers, but too slowly for the other nodes'],
      [true, 'b:1 ran a slow command 2 s ago, which blocked all other clients for 5000 ms: EVAL …'],
    ],
  );
  assert.match(findings[0]?.remedy ?? '', /^do not restart it/);
  assert.match(statusText(facts, findings), /^b:1 +busy +100 % +1,234/m);

  const cutOff = cluster([node('a:1'), node('b:1', {}, { member: member('b:1', DEAD) })]);
  assert.deepEqual(found(cutOff).problems, ['b:1 answers, but is unreachable from the node that was asked']);
  const silent = cluster([node('a:1'), node('b:1', {}, { ...ABSENT, contact: 'silent', member: member('b:1', DEAD) })]);
  const [finding, ...more] = findingsOf(silent, NOW_MS);
  assert.match(finding?.what ?? '', /^b:1 accepts connections but does not answer: it is busy/);
  assert.match(finding?.remedy ?? '', /^check again in a minute/);
  assert.deepEqual(more, []);
});

void test('a dead member whose address has a new node is to be forgotten, not started', () => {
  const old = { ...ABSENT, contact: 'replaced' as const, member: member('b:1', { ...DEAD, id: 'old' }) };
  const facts = cluster([node('a:1'), node('b:1', {}, old), node('b:1')]);
  assert.match(statusText(facts, []), /^b:1 +replaced .*\nb:1 +ok /m);
  const [finding, ...more] = findingsOf(facts, NOW_MS);
  assert.deepEqual(finding, {
    isProblem: true,
    what: 'b:1 was restarted without its data and has a new id; the old id is still a member',
    remedy:
      'wait for the new node to replace it; if its log says that it cannot, kvorum cluster remove old --server a:1 removes it',
  });
  assert.deepEqual(more, []);
  const stranger = found(cluster([node('a:1'), node('b:1', {}, old)]));
  assert.deepEqual(stranger.problems, ['another node, which is not a member, runs at b:1']);
});

void test('an old backup is a problem, unless another node knows of a newer one', () => {
  const daysAgo = (days: number): Record<string, string> => ({
    last_backup_time: String(NOW_MS / 1000 - days * 86_400),
  });
  const { problems } = found(cluster([node('a:1', daysAgo(9)), node('b:1', daysAgo(3.5))]));
  assert.deepEqual(problems, ['the last good backup is 3 days old']);
  assert.deepEqual(found(cluster([node('a:1', daysAgo(9)), node('b:1', daysAgo(1))])).problems, []);
  const never = cluster([node('a:1', { last_backup_time: '0' })]);
  assert.deepEqual(found(never), { problems: [], notices: ['there is no backup yet'] });
  const empty = cluster([node('a:1', { last_backup_time: '0', db0: '', db3: '' })]);
  assert.deepEqual(findingsOf(empty, NOW_MS), [], 'nothing to lose');
});

void test('each kind of trouble is told apart', () => {
  const cases: [string, NodeFacts, RegExp][] = [
    [
      'a full disk',
      node('a:1', { writes_refused: 'disk-full', disk_free_bytes: '1000', disk_needed_bytes: '2000' }),
      /disk is full, 1000 B are free/,
    ],
    ['a disk that will be full', node('a:1', { disk_free_bytes: String(GIB / 2) }), /disk of a:1 is nearly full/],
    ['damage', node('a:1', { tables_damaged: '2' }), /2 damaged tables/],
    ['memory', node('a:1', { used_memory_rss: String(7.9 * GIB) }), /uses 7\.9 GiB of 8\.0 GiB/],
    ['a slow disk', node('a:1', { write_delay_ms: '5' }), /is throttling writes/],
    [
      'a script',
      node('a:1', {}, { ...ABSENT, contact: 'refuses', failure: 'BUSY Redis is busy' }),
      /busy with a script/,
    ],
    ['no way in', node('a:1', {}, { ...ABSENT, contact: 'refuses', failure: 'NOAUTH …' }), /denies access/],
    ['silence', node('a:1', {}, { ...ABSENT, failure: 'no server answers' }), /a:1 does not answer/],
  ];
  for (const [name, facts, expected] of cases) {
    const { problems, notices } = found(cluster([facts]));
    assert.equal(problems.length, 1, `${name}: ${problems.join('; ')}`);
    assert.match(problems[0] ?? '', expected);
    assert.deepEqual(notices, [], name);
  }
});

void test('a full disk that was partly freed says how much it waits for', () => {
  const facts = { writes_refused: 'disk-full', disk_free_bytes: String(GIB), disk_needed_bytes: String(1.5 * GIB) };
  const [finding] = findingsOf(cluster([node('a:1', facts)]), NOW_MS);
  assert.match(finding?.remedy ?? '', /writes resume once 1\.5 GiB are free/);
});

void test('a client that does not read its replies is found in CLIENT LIST', () => {
  const list = `id=7 addr=10.0.0.9:5 name=worker omem=0 cmd=get\nid=8 addr=10.0.0.9:6 name= omem=9000000 cmd=subscribe\n`;
  const slowReaders = slowReadersIn(list, 1_000_000);
  assert.deepEqual(slowReaders, [
    { id: '8', address: '10.0.0.9:6', name: '', command: 'SUBSCRIBE', waitingBytes: 9_000_000 },
  ]);
  const [finding] = findingsOf(cluster([node('a:1', {}, { slowReaders })]), NOW_MS);
  assert.match(
    finding?.what ?? '',
    /client 10\.0\.0\.9:6 of a:1 does not read its replies: 8\.6 MiB are pending since SUBSCRIBE/,
  );
  assert.match(finding?.remedy ?? '', /redis-cli -h a -p 1 CLIENT KILL ID 8/);
});

void test('a key is hot by what all nodes are asked for it', () => {
  const hot = (perSecond: number, share: number): Partial<NodeFacts> => ({
    hotKeys: hotKeysIn([['key', 'cart', 'db', 2, 'per-second', perSecond, 'share', String(share)]]),
  });
  // Of 4,000 commands a second 2,200 are for it.
  const { notices, problems } = found(cluster([node('a:1', {}, hot(1_200, 0.6)), node('b:1', {}, hot(1_000, 0.5))]));
  assert.deepEqual(problems, []);
  assert.deepEqual(notices, ['a hot key: cart (database 2) gets 55 % of all commands, 2200 a second']);
  assert.deepEqual(found(cluster([node('a:1', {}, hot(34, 0.56))])).notices, [
    'a hot key: cart (database 2) gets 56 % of all commands, 34 a second',
  ]);
  assert.deepEqual(found(cluster([node('a:1', {}, hot(10, 0.9))])).notices, [], 'hardly used');
  assert.deepEqual(found(cluster([node('a:1', {}, hot(2_000, 0.1))])).notices, [], 'one key of many');
});

void test('too few copies are a problem, but not while a node that has just joined gets its own', () => {
  const nodes = [node('a:1'), node('b:1')];
  const short = { cluster_slots_short_of_replicas: '9' };
  assert.deepEqual(found(cluster(nodes, short)).problems, ['9 slots have fewer copies than the 3 they should have']);
  const { problems, notices } = found(cluster(nodes, { ...short, cluster_slots_moving: '7' }));
  assert.deepEqual(problems, []);
  assert.deepEqual(notices, ['7 slots are moving to other nodes; until then 9 have fewer copies than they should']);
});

void test('a pause of rebalancing is a notice, and a problem while slots lack copies', () => {
  const paused = { cluster_rebalance_paused: '1' };
  assert.deepEqual(found(cluster([node('a:1')], paused)).notices, ['rebalancing is paused']);
  const { problems } = found(cluster([node('a:1')], { ...paused, cluster_slots_short_of_replicas: '9' }));
  assert.deepEqual(problems, ['rebalancing is paused, and 9 slots lack copies']);
});

/** An entry of SLOWLOG GET. */
function slowEntry(at: number, ms: number, ...words: string[]): [number, number, number, string[], string, string] {
  return [at, at, ms * 1000, words, '10.0.0.9:5', 'reports'];
}

void test('slow commands of the last minute are shown, shortened, without those that only watch', () => {
  const reply = [slowEntry(1_000, 250, 'EVALSHA', 'abc', '2', 'k1', 'k2'), slowEntry(999, 900, 'INFO')];
  const slow = slowCommandsIn([...reply, slowEntry(500, 9_000, 'KEYS', '*')], 1_010_000, { count: 128, seconds: 60 });
  const client = 'reports at 10.0.0.9:5';
  assert.deepEqual(slow, {
    slowCommands: [{ words: 'EVALSHA abc 2 k1 …', kind: 'evalsha abc', ms: 250, secondsAgo: 10, client }],
    slowSeconds: 60,
  });
  const { problems, notices } = found(cluster([node('a:1', {}, slow)]));
  assert.deepEqual(problems, [], 'it was one');
  assert.deepEqual(notices, [
    'a:1 ran a slow command 10 s ago, which blocked all other clients for 250 ms: EVALSHA abc 2 k1 …',
  ]);
});

void test('commands that each take little, but together much of the time, are a problem', () => {
  const scripts = Array.from({ length: 60 }, (_, i) =>
    slowEntry(1_009 - i, i === 7 ? 90 : 60, 'EVAL', 'return 1', '0'),
  );
  const others = Array.from({ length: 60 }, (_, i) => slowEntry(1_009 - i, 11, 'GET', `k${i}`));
  const slow = slowCommandsIn([...scripts, ...others], 1_010_000, { count: 128, seconds: 60 });
  const [finding, ...more] = findingsOf(cluster([node('a:1', {}, slow)]), NOW_MS);
  assert.equal(finding?.isProblem, true);
  assert.match(finding.what, /^a:1 is blocked 6 % of the time.*: EVAL return 1 0 \(60 in 60 s, up to 90 ms\)/);
  assert.match(finding.remedy, /reports at 10\.0\.0\.9:5.*redis-cli -h a -p 1 SLOWLOG GET/);
  assert.deepEqual(more, []);
  // A slow log that is full of the last ten seconds says nothing of those before.
  const full = slowCommandsIn(scripts.slice(0, 10), 1_010_000, { count: 10, seconds: 60 });
  assert.equal(full.slowSeconds, 10);
});

void test('rows to copy and mixed versions are worth knowing, and no problem', () => {
  const old = { member: member('b:1', { version: '0.9.0' }) };
  const lacking = [node('a:1', { rows_to_copy: '1312' }), node('b:1', { rows_to_copy: '1' }, old)];
  const { problems, notices } = found(cluster([...lacking, node('c:1', { rows_to_copy: '1' })]));
  assert.deepEqual(problems, []);
  assert.deepEqual(notices, [
    'nodes run versions 0.9.0 and 1.0.0',
    'a:1 lacks keys that other replicas have: up to 1,312 are still being copied to it',
    'b:1, c:1 may lack keys: replicas are being compared',
  ]);
});

void test('replies of RESP2 are read', () => {
  const words = [
    'id',
    'x',
    'address',
    'a:1',
    'status',
    'alive',
    'reachable',
    1,
    'votes',
    0,
    'slots',
    9,
    'slots-share',
    '0.5',
  ];
  assert.deepEqual(membersIn([[...words, 'version', '1.0.0']]), [
    {
      id: 'x',
      address: 'a:1',
      status: 'alive',
      isReachable: true,
      votes: false,
      slots: 9,
      slotsShare: 0.5,
      version: '1.0.0',
    },
  ]);
  assert.deepEqual(
    [...fieldsIn('# Server\r\nos:Linux\r\nat:a:1\r\n')],
    [
      ['os', 'Linux'],
      ['at', 'a:1'],
    ],
  );
});

function textOf(facts: ClusterFacts): string {
  return statusText(facts, findingsOf(facts, NOW_MS));
}

void test('a cluster has no more copies than nodes that hold data', () => {
  const two = textOf(cluster([node('a:1'), node('b:1')], { cluster_size: '2' }));
  assert.match(two, /2 nodes, 2 copies of each key/);
  assert.match(two, /only 2 copies instead of 3: the loss of any one node makes keys unavailable\n +add 1 more node/);
  const three = [node('a:1'), node('b:1'), node('c:1')];
  assert.match(textOf(cluster(three, { cluster_size: '2' })), /3 nodes, 2 copies of each key/);
  assert.deepEqual(found(cluster(three, { cluster_size: '3', cluster_replicas: '5' })).notices, [
    'each key has only 3 copies instead of 5',
  ]);
  assert.deepEqual(found(cluster(three, { cluster_size: '3', cluster_replicas: '1' })).notices, [
    'each key has only 1 copy: the loss of any one node makes keys unavailable',
  ]);
});

void test('a node that reports cluster_state:fail is never "ok"', () => {
  const alone = { cluster: new Map(), nodes: [node('a:1', {}, { member: undefined, clusterState: 'fail' })] };
  assert.deepEqual(found(alone).problems, ['a:1 has not joined its cluster, and refuses all keys']);
  assert.match(textOf(alone), /^a:1 +not joined +none /m);
  const cutOff = cluster([node('a:1'), node('b:1', {}, { clusterState: 'fail' })]);
  assert.deepEqual(found(cutOff).problems, ['b:1 does not serve every slot: it reports cluster_state:fail']);
  assert.match(textOf(cutOff), /^b:1 +not serving /m);
});

void test('a node that was forgotten is named, although it is not among the members', () => {
  const { problems } = found({ ...cluster([node('a:1')]), outsider: 'b:1' });
  assert.deepEqual(problems, ['b:1 is not a member of this cluster: it was removed with CLUSTER FORGET']);
});

void test('keys and commands of clients cannot begin a line or control the terminal', () => {
  const key = 'é\nPROBLEM\u001b[31m\u009b\u2028';
  const hotKeys = [{ key, database: 0, perSecond: 1_000, share: 1 }];
  const slowCommands = [{ words: `GET ${key}`, kind: 'get', ms: 500, secondsAgo: 1, client: 'c' }];
  const text = textOf(cluster([node('a:1', {}, { hotKeys, slowCommands })]));
  assert.equal(text.split(String.raw`é\nPROBLEM\u001b[31m\u009b\u2028`).length, 3, text);
});

void test('a node that follows a source shows its progress, its lag, or why its link is down', () => {
  const following = (info: Readonly<Record<string, string>>): ClusterFacts =>
    cluster([node('a:1', { role: 'slave', master_host: 's', master_port: '2', master_link_status: 'down', ...info })]);
  const copying = following({
    master_sync_in_progress: '1',
    master_sync_total_bytes: String(4 * GIB),
    master_sync_read_bytes: String(2 * GIB),
    master_sync_loaded_bytes: String(GIB),
    master_sync_seconds_left: '90',
  });
  assert.deepEqual(found(copying), {
    problems: [],
    notices: ['a:1 is copying s:2: 2.0 GiB of 4.0 GiB received, 1.0 GiB loaded, about 90 s left'],
  });
  assert.deepEqual(found(following({ master_link_status: 'up', lag_bytes: String(GIB), lag_seconds: '7' })), {
    problems: [],
    notices: ['a:1 follows s:2 and refuses writes: lag 1.0 GiB, 7 s'],
  });
  const stopped = following({ master_link_stopped: '1', master_link_error: 'JSON.SET failed' });
  assert.deepEqual(found(stopped).problems, ['a:1 has stopped following s:2: JSON.SET failed']);
  assert.match(textOf(stopped), /^a:1 +link stopped /m);
  const down = following({ master_link_down_since_seconds: '9', master_link_error: 'WRONGPASS', rounds: '0' });
  assert.deepEqual(found(down).problems, ['the link from a:1 to its source s:2 has been down for 9 s: WRONGPASS']);
  const skipped = following({ master_link_status: 'up', refused_commands: '2' });
  assert.deepEqual(found(skipped).problems, ['a:1 has skipped 2 commands of its source s:2']);
});

void test('while a second node waits for its slots, each key has one live copy', () => {
  const weighted = (address: string, slots: number): NodeFacts =>
    node(address, {}, { member: member(address, { weight: 1, slots }) });
  const info = { cluster_size: '1', cluster_slots_short_of_replicas: '16384', cluster_slots_moving: '16384' };
  const facts = cluster([weighted('a:1', 16_384), weighted('b:1', 0)], info);
  const text = statusText(facts, []);
  assert.match(text, /2 nodes, fewer than 2 live copies of each key/);
  assert.match(text, /^b:1 +joining /m);
  assert.deepEqual(found(facts).problems, []);
});

void test('a recovering node and a lost majority of voters are problems', () => {
  const recovering = node('b:1', {}, { member: member('b:1', { isRecovering: true }) });
  const facts = cluster([node('a:1'), recovering, node('c:1')]);
  assert.match(found(facts).problems.join(), /^b:1 is recovering/);
  assert.match(statusText(facts, []), /^b:1 +recovering /m);
  const voters = (inReach: string): string[] =>
    found(cluster([node('a:1')], { cluster_voters: '3', cluster_voters_in_reach: inReach })).problems;
  assert.deepEqual(voters('2'), []);
  assert.match(voters('1').join(), /only 1 of the 3 voters/);
});

void test('a maxmemory that is exceeded while eviction is off is reported', () => {
  const at = (info: Record<string, string>): ReturnType<typeof found> => found(cluster([node('a:1', info)]));
  const over = { maxmemory: String(GIB / 2) };
  const what = 'a:1 stores 1.0 GiB, more than its maxmemory of 512.0 MiB, which is ignored because eviction is off';
  assert.deepEqual(at(over), { problems: [], notices: [what] });
  assert.deepEqual(at({ ...over, maxmemory_policy: 'allkeys-lru' }), { problems: [what], notices: [] });
  assert.deepEqual(at({ ...over, eviction_enabled: '1' }), { problems: [], notices: [] });
  assert.deepEqual(at({ maxmemory: String(2 * GIB) }), { problems: [], notices: [] });
  assert.match(at({ ...over, eviction_enabled: '1', eviction_refusing_writes: '1' }).problems.join(), /refuses writes/);
});

void test('a damaged table needs kvorum repair only if no other node has its keys', () => {
  const remedy = (size: string): string | undefined =>
    findingsOf(cluster([node('a:1', { tables_damaged: '1' })], { cluster_size: size }), NOW_MS)[0]?.remedy;
  assert.match(remedy('3') ?? '', /^leave it running/);
  assert.match(remedy('1') ?? '', /kvorum repair/);
});

void test('the slow log can leave out the time for which a command only waited', () => {
  const log = new CommandLog();
  const entry = { time: 1, amount: 2_000_000, peer: '', clientName: '' };
  const args = { count: 1, at: () => Buffer.from('DBSIZE') } as unknown as Args;
  for (const blockedUs of [0, 50, 300_000]) log.record(args, { ...entry, blockedUs }, new Set());
  assert.equal(log.latest(10).length, 3);
  assert.deepEqual(
    log.latest(10, true).map(({ amount }) => amount),
    [300_000],
  );
});

void test('a cluster node that refuses to name the members is not called standalone', () => {
  const nodes = [node('a:1', { cluster_enabled: '1' }, { member: undefined })];
  assert.match(textOf({ cluster: new Map(), nodes }), /^a cluster node that DOES NOT REPORT the other members/);
});

void test('followers are listed, and one that lags or lacks keys is a problem', () => {
  const line = (port: number, rest: string): string => `ip=10.0.0.9,port=${port},replid=r${port},${rest}`;
  const facts = cluster([
    node('a:1', {
      follower0: line(7001, 'state=online,copied_keys=9,lag_ms=60,left_out=0'),
      follower1: line(7002, 'state=copy,copied_keys=1500,lag_ms=-1,left_out=0'),
    }),
    node('b:1', {
      follower0: line(7003, 'state=online,copied_keys=9,lag_ms=12000,left_out=2'),
      follower0_left_out: '"a", "b"',
    }),
    node('c:1'),
  ]);
  assert.deepEqual(found(facts), {
    problems: [
      'the follower 10.0.0.9:7003 cannot hold all of 2 keys or indexes: "a", "b"',
      'the follower 10.0.0.9:7003 is 12 s behind',
    ],
    notices: ['the follower 10.0.0.9:7002 is being sent its copy: 1500 keys so far'],
  });
  assert.deepEqual(statusText(facts, []).match(/^follower .*/gm), [
    'follower 10.0.0.9:7001 at a:1: online, lag 60 ms, nothing left out',
    'follower 10.0.0.9:7002 at a:1: copying, 1500 keys so far, nothing left out',
    'follower 10.0.0.9:7003 at b:1: online, lag 12,000 ms, 2 left out',
  ]);
});

void test('a long pause is a problem, and a short one is not', () => {
  const pausedFor = (seconds: number): Record<string, string> => ({
    paused_until_time: String(NOW_MS / 1000 + seconds),
  });
  const { problems } = found(cluster([node('a:1', pausedFor(86_400)), node('b:1', pausedFor(30)), node('c:1')]));
  assert.deepEqual(problems, ['writes wait at a:1, because of CLIENT PAUSE or a cut-over']);
});

void test('the worst stall of all nodes has a line, and is no finding', () => {
  const stalled = (address: string, ms: number, words: string[], cause: string, work: string): NodeFacts =>
    node(address, {}, { stall: stallIn([[0, NOW_MS / 1000 - 720, 1000 * ms, words, '', '', cause, work]], NOW_MS) });
  const lineOf = (...nodes: NodeFacts[]): string | undefined =>
    /^worst stall of the last hour: (.*)/m.exec(statusText(cluster(nodes), []))?.[1];
  const job = stalled('a:1', 200, [], 'job', 'job expiry');
  const script = stalled('b:1', 840, ['eval', 'a\nb'], 'message', 'message FORWARD');
  assert.equal(lineOf(node('c:1')), undefined);
  assert.equal(lineOf(job, node('c:1')), '200 ms at a:1, 12 min ago, in the background job expiry');
  assert.equal(lineOf(job, script), String.raw`840 ms at b:1, 12 min ago, in EVAL on the key a\nb`);
  assert.match(
    lineOf(stalled('a:1', 200, ['', 'k'], 'processor', 'message REPLICAS')) ?? '',
    /mostly waiting for a processor during the message REPLICAS of another node on the key k$/,
  );
  assert.deepEqual(found(cluster([job, script])), found(cluster([node('a:1'), node('b:1')])));
});

test('it says when a disk will be full at the present rate', () => {
  const at = (freeBytes: number, rate: number): ReturnType<typeof found> =>
    found(
      cluster([
        node('a:1', {
          disk_free_bytes: String(freeBytes),
          disk_needed_bytes: String(GIB / 4),
          disk_fill_rate: String(rate),
        }),
      ]),
    );
  assert.match(at(GIB / 2, 2 ** 23).problems.join(), /nearly full.*will be full in 32 seconds at the present 8\.0 MiB/);
  assert.match(at(15.25 * GIB, 2 ** 23).notices.join(), /the disk of a:1 will be full in 32 minutes/);
  assert.deepEqual(at(100 * GIB, 1_000), { problems: [], notices: [] });
});

test('it reports the nodes that cannot write, and a follower that has gone', () => {
  const failed = { writeFailure: 'NOQUORUM too few' };
  assert.deepEqual(found(cluster([node('a:1', {}, failed), node('b:1'), node('c:1', {}, failed)])).problems, [
    'a test write and read has failed at a:1, c:1: NOQUORUM too few',
  ]);
  const back = { follower0: 'ip=y,port=2,state=online,lag_ms=5', followers_gone: '' };
  assert.deepEqual(
    found(cluster([node('a:1', { followers_gone: 'x:2,y:2' }), node('b:1', back), node('c:1')])).problems,
    ['the follower x:2 has gone, or its link is down'],
  );
});

test('it does not advise to replace a member by a node that has keys', () => {
  const remedyFor = (strangerKeys: number): string | undefined => {
    const gone = node('b:1', {}, { ...ABSENT, contact: 'replaced', member: member('b:1', DEAD), strangerKeys });
    return findingsOf(cluster([node('a:1'), gone]), NOW_MS).find(({ what }) => what.includes('another node'))?.remedy;
  };
  assert.match(remedyFor(0) ?? '', /kvorum cluster replace/);
  assert.match(remedyFor(5) ?? '', /old disk.*empty dir/);
});

void test('wrong clocks are named, also those of nodes that follow their own', () => {
  const at = (ms: number): Record<string, string> => ({ server_time_usec: String((NOW_MS + ms) * 1000) });
  const ofNodes = (...infos: Record<string, string>[]): ReturnType<typeof found> =>
    found(cluster(infos.map((info, i) => node(`10.0.0.${i + 1}:6379`, info))));
  assert.deepEqual(ofNodes({ clock_offset_ms: '400' }, { clock_offset_ms: '-600000' }, { stamp_ahead_ms: '6000' }), {
    problems: ["the clock of 10.0.0.2:6379 is 10 minutes behind the cluster's time"],
    notices: [],
  });
  assert.deepEqual(ofNodes({ stamp_ahead_ms: '10800000' }, { stamp_lead_ms: '1500' }, {}), {
    problems: ['10.0.0.1:6379 stores no writes, because a wrong clock has put its timestamps 3 hours into the future'],
    notices: ['timestamps are 1.5 seconds ahead of the time, because a clock has gone back'],
  });
  assert.deepEqual(ofNodes(at(0), at(3_000), at(60_000)).problems, [
    'the clock of 10.0.0.3:6379 is 60 seconds ahead of that of 10.0.0.1:6379',
  ]);
  assert.match(
    ofNodes({ clock_state: 'disputed' }, {}, {}).problems.join(),
    /^10\.0\.0\.1:6379 refuses clients: its clock/,
  );
});
