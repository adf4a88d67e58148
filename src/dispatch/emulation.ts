/** What a client sees under `emulate-standalone`: one server, and only errors from which clients of a single Redis recover. */

import { ErrorReply } from '../commands/reply.ts';
import type { Config } from '../config/config.ts';
import type { Client } from './client.ts';
import { hook } from '../util/hooks.ts';
import type { Setting, ShardReply } from './machine.ts';
import type { RemoteRedirect } from './pubsub/tracking.ts';

/** A connection of this name sees the cluster as it is. Kvorum's own tools take it. */
export const TOOL_NAME = 'kvorum';

/** Some clients recognise the error only by the whole text. */
export const LOADING = new ErrorReply('LOADING Redis is loading the dataset in memory');

const MAY_HAVE_CHANGED = /^(?:UNCERTAIN |NOQUORUM the write was applied)/;

/** SENTINEL CKQUORUM has a NOQUORUM of its own, which goes on with a number. */
const IS_UNAVAILABLE = /^(?:CLUSTERDOWN |NOQUORUM \D)/;

export function isEmulatedFor({ connection, name }: Client, config: Config): boolean {
  const isAtClientPort = connection.hangUp !== undefined && !connection.portKind.isShard;
  return config.get('emulate-standalone') && isAtClientPort && name !== TOOL_NAME;
}

/** What reaches the clients and settings of the other members (features/one-server/). */
export interface OneServer {
  /** Runs a command at the reachable members of other machines. One that does not answer counts as an error. */
  runOnOthers(words: readonly Uint8Array[]): Promise<ShardReply[]>;
  /** Checks all settings, makes those of applications at all members, and returns the others. Rejects without a majority. */
  shareSettings(settings: readonly Setting[]): Promise<readonly Setting[]>;
  /** Puts the client into MONITOR, once the reachable members send their lines. */
  monitor(client: Client): Promise<void>;
  findRedirect(id: number): Promise<RemoteRedirect | undefined>;
}

export const ONE_SERVER = hook<OneServer>('one server', 'cluster');

/** Returns undefined if the client's commands concern only its own machine. */
export function oneServerFor(
  client: Client,
  server: { readonly config: Config; readonly oneServer: OneServer | undefined },
): OneServer | undefined {
  return isEmulatedFor(client, server.config) ? server.oneServer : undefined;
}

/** Returns undefined if the connection must be closed instead, which is how Redis leaves a write's outcome open. */
export function emulatedError(error: ErrorReply): ErrorReply | undefined {
  if (MAY_HAVE_CHANGED.test(error.message)) return undefined;
  return IS_UNAVAILABLE.test(error.message) ? LOADING : error;
}
