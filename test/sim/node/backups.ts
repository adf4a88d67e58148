/** Runs `kvorum backup --cluster` and `kvorum restore` on a simulated machine of the operator, and starts a node there. */

import { FileManifest } from '../../../src/engine/manifest/file.ts';
import type { Env } from '../../../src/env/env.ts';
import type { Bucket } from '../../../src/tools/backup/bucket-place.ts';
import {
  type ClusterToolParts,
  type ClusterWords,
  restoreCluster,
  runClusterBackup,
} from '../../../src/tools/backup/run-cluster-backup.ts';
import { runArchiver } from '../../../src/tools/archive/run-archive.ts';
import { noProgress } from '../../../src/tools/progress.ts';
import { Machine, type MachineWorld } from './machine.ts';
import { argumentsOf, CLIENT_PORT, machineName } from './setting.ts';
import { must } from '../../../src/util/assert.ts';
import type { MemoryBucket } from './memory-bucket.ts';

/** Above the indexes of a cluster's machines. */
export const FIRST_INDEX = 100;

export function clusterOf(member: string): ClusterWords {
  return { at: [{ host: member, port: CLIENT_PORT }], login: { user: '', password: '' } };
}

export class Backups {
  private readonly world: MachineWorld;
  private readonly bucket: MemoryBucket | undefined;
  private readonly encryptionKey: Uint8Array | undefined;
  private count = 0;

  /** Without a bucket, each backup goes to a new folder. */
  constructor(world: MachineWorld, bucket?: MemoryBucket, encryptionKey?: Uint8Array) {
    this.encryptionKey = encryptionKey;
    this.bucket = bucket;
    this.world = world;
  }

  /** Backs up the cluster of this member, and returns a machine that is down and has the restored data. */
  copy(member: string, { force = false } = {}): Promise<Machine> {
    return this.onNewMachine(async (parts, target) => {
      await runClusterBackup({ ...clusterOf(member), target, keep: undefined, force, rate: 0 }, parts);
      parts.disk.makeDirectory('/data');
      await restoreCluster(target, undefined, '/data', parts);
    });
  }

  /** Archives the cluster of this member to the bucket, until the signal is aborted. */
  async archive(
    member: string,
    signal: { readonly aborted: boolean },
    beforeExit?: (parts: ClusterToolParts) => Promise<void>,
  ): Promise<void> {
    await this.onNewMachine(async (parts, target) => {
      await runArchiver({ ...clusterOf(member), target, keepMs: undefined, rate: 0 }, { ...parts, signal });
      await beforeExit?.(parts);
    });
  }

  /** Like `copy`, for a moment of that archive. */
  copyAt(time: number): Promise<Machine> {
    return this.onNewMachine(async (parts, target) => {
      parts.disk.makeDirectory('/data');
      await restoreCluster(target, { time }, '/data', parts);
    });
  }

  private async onNewMachine(run: (parts: ClusterToolParts, target: string) => Promise<void>): Promise<Machine> {
    const { world, bucket, encryptionKey } = this;
    const machine = operatorMachine(world, this.count++);
    const print = (line: string): void => world.note(`backup: ${line}`);
    await machine.runTool((env) => {
      const open = (): Bucket => must(bucket, 'there is a bucket').open(env.disk);
      return run(toolPartsOf(env, { print, encryptionKey, open }), bucket === undefined ? '/backups' : 's3://backups');
    });
    return machine;
  }
}

/** Returns a machine for a tool. Started afterwards, it is a standalone server on what the tool has restored. */
export function operatorMachine(world: MachineWorld, number: number): Machine {
  const index = FIRST_INDEX + number;
  const setting = { nodes: 1, replicas: 1, appendfsync: 'everysec', requestTimeoutMs: 0, copyThreshold: 0 };
  return new Machine(world, { name: machineName(index), args: argumentsOf({ ...setting, index, seeds: [] }) });
}

export function toolPartsOf(
  env: Env,
  { open, ...given }: Pick<ClusterToolParts, 'print' | 'encryptionKey'> & { readonly open: () => Bucket },
): ClusterToolParts {
  const { disk } = env;
  return {
    ...given,
    env,
    disk,
    openManifest: (directory) => FileManifest.open(disk, directory),
    progress: noProgress,
    lock: () => Promise.resolve({ release: () => {} }),
    openBucket: () => Promise.resolve(open()),
    temporary: '/tmp',
    isTerminal: false,
  };
}
