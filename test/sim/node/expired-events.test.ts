/** A key or a hash field that expires gives exactly one event, summed over all nodes, whichever command meets it first. */

import assert from 'node:assert/strict';
import { together } from './company.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

type Commands = readonly (readonly string[])[];

/** Much shorter than the time between two sweeps, so that the commands nearly always come first. */
const TTL_MS = 15;

const script = (body: string, ...keys: string[]): Commands => [['EVAL', body, String(keys.length), ...keys]];

/** `other` is a key in the same slot, `far` one in another slot. */
const MEETINGS: Readonly<Record<string, (key: string, other: string) => Commands>> = {
  sweep: () => [['PING']],
  get: (key) => [['GET', key]],
  weakGet: (key) => [['KV.WITH', 'one', 'GET', key]],
  mget: (key) => [['MGET', 'far', key, key]],
  watch: (key) => [['WATCH', key], ...together(['GET', key])],
  del: (key) => [['DEL', key]],
  delSeveral: (key) => [['DEL', key, 'far']],
  set: (key) => [['SET', key, 'new']],
  setIfAbsent: (key) => [
    ['SET', key, 'new', 'NX', 'GET'],
    ['SETNX', key, 'newer'],
  ],
  setIfThere: (key) => [['SET', key, 'new', 'XX']],
  mset: (key) => [['MSET', key, 'new', 'far', 'new']],
  push: (key) => [['RPUSH', key, 'new']],
  pop: (key) => [['LPOP', key]],
  blockingPop: (key) => [['BLPOP', key, '0.01']],
  persist: (key) => [['PERSIST', key]],
  renameFrom: (key, other) => [['RENAME', key, other]],
  renameTo: (key, other) => [
    ['SET', other, 'v'],
    ['RENAME', other, key],
  ],
  emptyStore: (key) => [['SUNIONSTORE', key, 'nothing']],
  sort: (key) => [['SORT', key]],
  wrongWords: (key) => [['GETEX', key, 'EX', 'never']],
  execRead: (key) => together(['GET', key]),
  execReadThenWrite: (key) => together(['GET', key], ['SET', key, 'new'], ['APPEND', key, 'er']),
  execWriteThenDelete: (key) => together(['SET', key, 'new'], ['DEL', key]),
  execInSlot: (key, other) => together(['GET', key], ['SET', other, 'v']),
  execAcrossSlots: (key) => together(['GET', key], ['SET', 'far', 'v']),
  scriptRead: (key) => script("return redis.call('get', KEYS[1])", key),
  scriptReadOnly: (key) => [['EVAL_RO', "return redis.call('get', KEYS[1])", '1', key]],
  scriptReadThenWrite: (key) => script("redis.call('get', KEYS[1]) return redis.call('incr', KEYS[1])", key),
  scriptUndeclared: (key, other) => script(`redis.call('get', '${key}') return redis.call('set', KEYS[1], 1)`, other),
  scriptFails: (key) => script("redis.call('incr', KEYS[1]) error('no')", key),
  scriptInExec: (key) => together(['SET', key, '1'], ...script("return redis.call('incr', KEYS[1])", key)),
};

const FIELD_MEETINGS: Readonly<Record<string, (key: string) => Commands>> = {
  sweep: () => [['PING']],
  read: (key) => [['HGET', key, 'old']],
  writeSame: (key) => [['HSET', key, 'old', 'new']],
  writeOther: (key) => [['HINCRBY', key, 'other', '1']],
  remove: (key) => [['HDEL', key, 'old']],
  persist: (key) => [['HPERSIST', key, 'FIELDS', '1', 'old']],
  exec: (key) => together(['HGET', key, 'old'], ['HSET', key, 'a', '1'], ['HSET', key, 'b', '1'], ['SET', 'far', 'v']),
  script: (key) => script("return redis.call('hset', KEYS[1], 'a', 1)", key),
};

/** Subscribes at every node; the map counts the events by key. */
async function countEvents(stage: Stage, event: string, flags: string): Promise<Map<string, number>> {
  const counts = new Map<string, number>();
  for (const index of stage.machines.keys()) {
    assert.equal(await stage.ask(index, 'CONFIG', 'SET', 'notify-keyspace-events', flags), '+OK');
    const client = stage.connect(index, {
      onOpen: () => client.send([['SUBSCRIBE', `__keyevent@0__:${event}`]]),
      onReply: (_, raw) => {
        const [kind, , key = ''] = raw as string[];
        if (kind === 'message') counts.set(key, (counts.get(key) ?? 0) + 1);
      },
      onBroken: () => {},
    });
  }
  await stage.loop.advance(10);
  return counts;
}

/** Sends the commands to every node at once. */
async function sendEverywhere(stage: Stage, commands: Commands): Promise<void> {
  let open = stage.machines.length * commands.length;
  for (const index of stage.machines.keys()) {
    const client = stage.connect(index, { onOpen: () => client.send(commands), onReply: () => open--, onBroken() {} });
  }
  await stage.until(() => open === 0, 'all commands are answered', 1);
}

for (const [nodes, hasJournal] of [
  [1, false],
  [3, false],
  [3, true],
  [5, false],
] as const) {
  scenario(`one event for each expiry: ${nodes} nodes${hasJournal ? ', with a journal' : ''}`, async (seed) => {
    const stage = await Stage.open({ nodes, seed, appendfsync: 'everysec' });
    const ofKeys = await countEvents(stage, 'expired', 'Ex');
    const keyOf = (name: string): string => (hasJournal ? `{one}${name}` : `{${name}}`);
    const expire = async (create: Commands, meeting: Commands): Promise<void> => {
      const opening = together(['INCR', '{one}a'], ['INCR', '{one}b']);
      for (let i = 0; i < (hasJournal ? 5 : 0); i++) await stage.askAll(0, opening);
      await stage.askAll(0, create);
      await stage.loop.advance(TTL_MS + 1);
      await sendEverywhere(stage, meeting);
    };
    for (const [name, meeting] of Object.entries(MEETINGS)) {
      const key = keyOf(name);
      await expire([['SET', key, 'old', 'PX', String(TTL_MS)]], meeting(key, `${key}other`));
    }
    const ofFields = await countEvents(stage, 'hexpired', 'Exh');
    for (const [name, meeting] of Object.entries(FIELD_MEETINGS)) {
      const key = keyOf(`hash ${name}`);
      const fill = ['HSET', key, 'old', 'v', 'lasting', 'v'];
      await expire([fill, ['HPEXPIRE', key, String(TTL_MS), 'FIELDS', '1', 'old']], meeting(key));
    }
    await stage.loop.advance(2_000);
    assert.deepEqual(ofKeys, new Map(Object.keys(MEETINGS).map((name) => [keyOf(name), 1])));
    assert.deepEqual(ofFields, new Map(Object.keys(FIELD_MEETINGS).map((name) => [keyOf(`hash ${name}`), 1])));
  });
}
