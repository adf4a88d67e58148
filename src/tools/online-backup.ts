/**
 * Backs up a running server: requests a checkpoint, waits for it, and copies it. A node of a cluster that still lacks
 * rows gets time to fetch them first.
 */

import { sleep, type Network, type Timers, type TlsIdentity } from '../env/env.ts';
import { ServerClient } from './ask-server.ts';
import { RemoteError } from '../migration/remote-server.ts';
import { copyStore, type Copied } from './copy-store.ts';
import { fieldsIn, numberIn } from './status/node-facts.ts';
import type { ToolParts } from './tool.ts';

/** How often the server is asked whether the checkpoint is complete. */
const POLL_MS = 100;

/** Questions after which a node that still lacks rows is backed up as it is: about a minute. */
const MAX_POLLS = 600;

export interface OnlineBackup {
  readonly parts: ToolParts;
  readonly network: Network;
  readonly timers: Timers;
  readonly host: string;
  readonly port: number;
  /** Empty: none. */
  readonly password: string;
  readonly tls: TlsIdentity | undefined;
  readonly target: string;
  readonly link: boolean;
}

/** The server is a machine with shards, so no single checkpoint has its data. */
export class HasShards extends Error {
  override readonly name = 'HasShards';
}

export async function backupRunning(options: OnlineBackup): Promise<Copied> {
  const { parts, target, link } = options;
  const source = await takeCheckpoint(options);
  if (!parts.disk.exists(source)) {
    throw new Error(`the checkpoint ${source} is not on this machine: run kvorum backup where the server runs`);
  }
  try {
    return await copyStore({ parts, source, target, link });
  } catch (error) {
    if (parts.disk.exists(source)) throw error;
    throw new Error(`another BGSAVE has replaced the checkpoint ${source} in the meantime: try again`, {
      cause: error,
    });
  }
}

/** The directory of a checkpoint that was begun after this call. */
async function takeCheckpoint(options: OnlineBackup): Promise<string> {
  const { host, port, password, tls, parts, timers } = options;
  const server = await ServerClient.connect(options.network, { host, port, tls });
  try {
    await server.login({ user: '', password });
    if (Number((await fieldsOf(server, 'shard')).get('shard_count')) > 1) throw new HasShards('the server has shards');
    await refuseWithoutCheckpoints(server);
    parts.print(await nameOf(server, `${host}:${port}`));
    await warnOfPart(server, parts.print);
    const pause = (): Promise<void> => sleep(timers, POLL_MS);
    await whenComplete(server, parts.print, pause);
    // A save that is already running may have begun before the last writes, so it will not do.
    while (!(await begins(server))) await pause();
    parts.print('waiting for the checkpoint');
    let state = await persistence(server);
    for (; state.get('rdb_bgsave_in_progress') !== '0'; state = await persistence(server)) await pause();
    const path = state.get('last_checkpoint') ?? '';
    if (state.get('rdb_last_bgsave_status') !== 'ok' || path === '') {
      throw new Error('the server could not take a checkpoint; its log says why');
    }
    return path;
  } finally {
    server.close();
  }
}

/** Waits until the node has every row of its slots, and says so if it does not come to that. */
export async function whenComplete(
  server: Pick<ServerClient, 'call'>,
  print: (line: string) => void,
  pause: () => Promise<void>,
): Promise<void> {
  for (let polls = 0; ; polls++) {
    const lacking = Number((await fieldsOf(server, 'coordination')).get('rows_to_copy') ?? 0);
    if (lacking === 0) return;
    if (polls === 0) print(`waiting for keys that this node still has to copy from other replicas (${lacking})`);
    if (polls >= MAX_POLLS) {
      print(
        `THIS BACKUP IS NOT COMPLETE: the node lacks keys that other replicas have (${lacking}); ` +
          'back up another node too',
      );
      return;
    }
    await pause();
  }
}

/** Which server it is: several may run on a machine, and a backup of the wrong one looks like that of the right one. */
async function nameOf(server: ServerClient, address: string): Promise<string> {
  const answer = await server.call('CONFIG', 'GET', 'dir');
  const directory = Array.isArray(answer) ? String(answer[1]) : 'unknown';
  const node = (await fieldsOf(server, 'everything')).get('node_id') ?? 'unknown';
  return `server ${address}, node ${node}, data in ${directory}`;
}

/** With more nodes than copies, no node has everything, and backups of several nodes cannot be put together. */
export async function warnOfPart(server: Pick<ServerClient, 'call'>, print: (line: string) => void): Promise<void> {
  const cluster = fieldsIn(await server.call('CLUSTER', 'INFO').catch(() => ''));
  const nodes = numberIn(cluster, 'cluster_size');
  const copies = numberIn(cluster, 'cluster_replicas');
  if (copies === 0 || nodes <= copies) return;
  print(`THIS BACKUP HAS ONLY PART OF THE DATA: the cluster has ${nodes} nodes, and each key is on ${copies} of them`);
  print('kvorum backup --server HOST:PORT TARGET backs up all of it');
}

async function refuseWithoutCheckpoints(server: ServerClient): Promise<void> {
  const answer = await server.call('CONFIG', 'GET', 'checkpoint-keep');
  const keep = Array.isArray(answer) ? answer[1] : undefined;
  if (keep === undefined) throw new Error('the server does not support checkpoints: it is not Kvorum');
  if (keep === '0')
    throw new Error('checkpoints are disabled on the server; enable them with CONFIG SET checkpoint-keep 1');
}

/** Returns false if another save is running. */
async function begins(server: ServerClient): Promise<boolean> {
  try {
    // A server of an earlier release does not know the word, and writes no RDB file anyway.
    await server.call('BGSAVE', 'CHECKPOINT').catch((error: unknown) => {
      if (!(error instanceof RemoteError) || !error.message.includes('syntax')) throw error;
      return server.call('BGSAVE');
    });
    return true;
  } catch (error) {
    if (error instanceof RemoteError && error.message.includes('already in progress')) return false;
    throw error;
  }
}

function persistence(server: ServerClient): Promise<Map<string, string>> {
  return fieldsOf(server, 'persistence');
}

/** A section of INFO. */
async function fieldsOf(server: Pick<ServerClient, 'call'>, section: string): Promise<Map<string, string>> {
  const text = String(await server.call('INFO', section));
  const fields = new Map<string, string>();
  for (const line of text.split('\r\n')) {
    const colon = line.indexOf(':');
    if (colon > 0) fields.set(line.slice(0, colon), line.slice(colon + 1));
  }
  return fields;
}
