/** Wrong archives, each with the failure that it must cause, and the seed from which to look for that. */

import type { Patch } from '../node/mutant-loader.ts';

interface ArchiveMutant extends Patch {
  readonly why: string;
  readonly failure: RegExp;
  readonly seed: number;
}

const BROKEN_PROMISE = /has promised/;
const GAP = /there is a gap/;

export const archiveMutants = {
  overlooksLostTables: {
    why: 'a check does not look for the SSTables of a base',
    file: 'tools/archive/losses.js',
    find: 'sizes.get(file) !== bytes',
    replace: 'false',
    failure: BROKEN_PROMISE,
    seed: 13,
  },
  promisesPastAHole: {
    why: 'a base is taken to serve one cut more than the segments before a lost one hold',
    file: 'tools/archive/losses.js',
    find: 'lastCuts.set(base, await',
    replace: 'lastCuts.set(base, 1 + await',
    failure: BROKEN_PROMISE,
    seed: 13,
  },
  keepsItsWindows: {
    why: 'the archiver reports a loss, but goes on claiming the moments that need the file',
    file: 'tools/archive/checker.js',
    find: 'applyLosses(catalog, losses);',
    replace: '',
    failure: /the archiver has promised/,
    seed: 13,
  },
  trustsItsKeyring: {
    why: 'a check does not read the keyring back',
    file: 'tools/archive/checker.js',
    find: 'this.confirmKeyring(),',
    replace: 'undefined,',
    failure: /has promised.*keyring is missing/,
    seed: 40,
  },
  leavesSettingsLost: {
    why: 'the archiver does not store lost settings again',
    file: 'tools/archive/known-settings.js',
    find: 'stored.filter((name) => !present.has(name))',
    replace: '[]',
    failure: BROKEN_PROMISE,
    seed: 13,
  },
  takesNoNewBase: {
    why: 'a damaged base is not replaced',
    file: 'tools/archive/follower.js',
    find: 'last.lastCut !== undefined ||',
    replace: '',
    failure: /the last SIGTERM has promised/,
    seed: 18,
  },
  prunesUnderReaders: {
    why: 'old files are removed while a restore reads them',
    file: 'tools/archive/sweeper.js',
    find: 'await this.outlastReaders();',
    replace: '',
    failure: /cannot be read|finds damage|is missing/,
    seed: 9,
  },
  stopsAtOnce: {
    why: 'SIGTERM leaves the last second unarchived',
    file: 'tools/archive/archiver.js',
    find: 'await this.finish();',
    replace: '',
    failure: /the last SIGTERM has promised/,
    seed: 9,
  },
  joinsWithoutOrigin: {
    why: 'the archiver looks for the first WAL of a new node, which its join has flushed',
    file: 'wiring/topology/own-rows.js',
    find: 'await engine.retention.moveOrigin();',
    replace: '',
    failure: GAP,
    seed: 10,
  },
  removesUnarchivedNodes: {
    why: 'kvorum cluster remove does not wait for the archiver',
    file: 'tools/cluster/change-cluster.js',
    find: 'await untilArchived(cluster, node, contact, parts);',
    replace: '',
    failure: GAP,
    seed: 10,
  },
  forgetsFormerMembers: {
    why: 'an archiver that starts late reads only the present members',
    file: 'tools/archive/coverage.js',
    find: 'readEpoch <= epoch',
    replace: 'false',
    failure: GAP,
    seed: 10,
  },
  replaysTooFar: {
    why: 'a restore includes the records that follow the mark of its cut',
    file: 'tools/archive/restore-point.js',
    find: 'piece.cut >= cut',
    replace: 'piece.cut > cut + 3',
    failure: /later is present|has promised/,
    seed: 9,
  },
} as const satisfies Readonly<Record<string, ArchiveMutant>>;
