/** Every way of copying a server, by its column in the table of intended differences. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { type KeyWrite, pageIn } from '../../src/client/changes.ts';
import { itemsOf } from '../../src/client/replies.ts';
import type { Finished } from '../support/redis-process.ts';
import { kvorum, succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { mockSource } from '../migration/mock-source.ts';
import { follow, infoOf, owned } from '../migration/replication-support.ts';
import { followInto } from './able-follower.ts';
import { allKeys, type Fact, observe, observeKeys } from './observe.ts';
import { CHANGES, DATABASES, LATER_CHANGES, SIBLINGS_POLICY } from './samples.ts';
import { inSession, type Line, runAll } from './session.ts';

export interface Scene {
  readonly t: TestContext;
  readonly source: ServerProcess;
  /** An empty server of the source's kind, and a member of an empty cluster. They may be the same. */
  readonly target: ServerProcess;
  readonly member: ServerProcess;
  /** Holds a snapshot of the source, and an archive that has all its data in the WAL. */
  readonly backups: string;
  /** Stops the source, awaits `work`, and starts the source again. */
  readonly whileStopped: (work: () => Promise<void>) => Promise<unknown>;
}

export interface Copy {
  readonly facts: readonly Fact[];
  /** The run of the tool that has to report what the copy lacks. */
  readonly report?: Finished | undefined;
}

type Way = (scene: Scene) => Promise<Copy>;

async function copyAt(server: ServerProcess, report?: Finished): Promise<Copy> {
  return { facts: await inSession(server, observe), report };
}

async function intoDirectory({ t }: Scene, words: readonly string[], report?: Finished): Promise<Copy> {
  const directory = scratch();
  await succeeds(...words, '--dir', directory);
  return copyAt(await owned(t, startKvorum({ directory })), report);
}

async function online({ backups, member }: Scene, ...flags: string[]): Promise<Copy> {
  await succeeds('restore', backups, '--server', member.address, ...flags);
  return copyAt(member);
}

async function byPrefix({ backups, target }: Scene, ...flags: string[]): Promise<Copy> {
  await runAll(target, [SIBLINGS_POLICY, 'KV.POLICY SET LINKED_ CONFLICT crdt']);
  return copyAt(
    target,
    await kvorum('restore', backups, '--server', target.address, '--prefix', '', '--indexes', ...flags),
  );
}

async function exported(...flags: string[]): Promise<{ file: string; report: Finished }> {
  const file = join(scratch(), 'dump.rdb');
  return { file, report: await kvorum('export', file, ...flags) };
}

function eachKey(source: ServerProcess, command: (key: string, database: number) => Line): Promise<void> {
  return inSession(source, async (session) => {
    for await (const { key, database } of allKeys(session)) await session.run(command(key, database));
  });
}

/** The commands with which a consumer stores a part of a key that it did not have. */
function commandsOf({ key, db, type, value, elements = [], expires }: KeyWrite<string>): Line[] {
  const pairs = elements.map(([name, item]) => [name, String(item)] as const);
  const byType: Partial<Record<string, () => Line[]>> = {
    string: () => (value === undefined ? pairs.map((pair) => ['SETRANGE', key, ...pair]) : [['SET', key, value]]),
    'ReJSON-RL': () => [['JSON.SET', key, '$', value ?? '']],
    hash: () => [['HSET', key, ...pairs.flat()]],
    set: () => [['SADD', key, ...pairs.map(([member]) => member)]],
    zset: () => [['ZADD', key, ...pairs.flatMap(([member, score]) => [score, member])]],
    list: () => [['RPUSH', key, ...pairs.map(([, item]) => item)]],
    stream: () => [
      `XGROUP CREATE ${key} creator 0 MKSTREAM`,
      `XGROUP DESTROY ${key} creator`,
      ...elements.map(([id, fields]) => ['XADD', key, id, ...itemsOf(fields).map(String)]),
    ],
  };
  return [
    `SELECT ${db}`,
    ...(byType[type]?.() ?? []),
    ...(expires === null ? [] : [['PEXPIREAT', key, String(expires)]]),
  ];
}

/** COPY writes each key into the database that is this much higher. */
const COPY_OFFSET = 8;

/** They run in this order. Those that read `backups` come before those that change the source. */
export const WAYS: Readonly<Record<string, Readonly<Record<string, Way>>>> = {
  backup: {
    'a snapshot into a directory': (scene) => intoDirectory(scene, ['restore', scene.backups]),
    'the archive into a directory': (scene) => intoDirectory(scene, ['restore', scene.backups, '--at', 'latest']),
    'a snapshot into a cluster': (scene) => online(scene),
    'the archive into a cluster': (scene) => online(scene, '--at', 'latest', '--exact'),
    async 'the directory of a running node'(scene) {
      const copy = scratch();
      await succeeds('backup', '--port', String(scene.source.port), copy);
      return intoDirectory(scene, ['restore', copy]);
    },
    async 'the directory of a stopped node'(scene) {
      const copy = scratch();
      await scene.whileStopped(async () => {
        await succeeds('backup', '--dir', scene.source.directory, copy);
      });
      return intoDirectory(scene, ['restore', copy]);
    },
  },
  '--prefix': {
    'from a snapshot': (scene) => byPrefix(scene),
    'from the archive': (scene) => byPrefix(scene, '--at', 'latest'),
  },
  export: {
    async 'between servers'({ source, target }) {
      const { file, report } = await exported('--server', source.address);
      await succeeds('import', file, '--server', target.address);
      return copyAt(target, report);
    },
    async 'between directories'(scene) {
      const directory = scratch();
      await succeeds('restore', scene.backups, '--dir', directory);
      const { file, report } = await exported('--dir', directory);
      return intoDirectory(scene, ['import', file], report);
    },
    async 'as the full copy of PSYNC'({ t, source, target }) {
      const { file, report } = await exported('--server', source.address);
      await follow(target, await mockSource(t, readFileSync(file)));
      await runAll(target, ['REPLICAOF NO ONE']);
      return copyAt(target, report);
    },
  },
  DUMP: {
    async 'and RESTORE'({ source, target }) {
      await inSession(source, async (session) => {
        for await (const { key, database } of allKeys(session)) {
          const deadline = Math.max(0, Number(await session.run(['PEXPIRETIME', key])));
          const payload = String(await session.run(['DUMP', key]));
          await runAll(target, [`SELECT ${database}`, ['RESTORE', key, String(deadline), payload, 'ABSTTL']]);
        }
      });
      return copyAt(target);
    },
    async 'by MIGRATE'({ source, target }) {
      await eachKey(source, (key, database) => `MIGRATE 127.0.0.1 ${target.port}  ${database} 60000 COPY KEYS ${key}`);
      return copyAt(target);
    },
  },
  COPY: {
    async 'into other databases'({ source }) {
      await eachKey(source, (key, database) => ['COPY', key, key, 'DB', String(database + COPY_OFFSET)]);
      const facts = await inSession(source, (session) => observeKeys(session, COPY_OFFSET));
      await runAll(
        source,
        DATABASES.flatMap((database) => [`SELECT ${database + COPY_OFFSET}`, 'FLUSHDB']),
      );
      return { facts };
    },
  },
  REPLICAOF: {
    async 'while the source changes'({ source, target }) {
      const rounds = async (): Promise<number> => Number((await infoOf(target))['rounds']);
      await follow(target, source);
      await runAll(source, CHANGES);
      const before = await rounds();
      await until('a whole round has followed the changes', async () => (await rounds()) >= before + 2);
      await runAll(target, ['REPLICAOF NO ONE']);
      return copyAt(target, await kvorum('compare', source.address, target.address));
    },
  },
  follower: {
    async 'while the source changes'(scene) {
      const { t, source, target } = scene;
      await followInto(t, scene, () => runAll(source, LATER_CHANGES));
      return copyAt(target, await kvorum('compare', source.address, target.address));
    },
  },
  feed: {
    async 'from its first copy'({ source, target }) {
      let page = { cursor: String(await runAll(source, ['KV.CHANGES START COPY'])), more: true };
      while (page.more) {
        const next = pageIn(await runAll(source, [['KV.CHANGES', 'READ', page.cursor, 'VALUES']]), String);
        await runAll(
          target,
          next.changes.flatMap((change) => (change.kind === 'copy' ? commandsOf(change) : [])),
        );
        page = next;
      }
      return copyAt(target);
    },
  },
};
