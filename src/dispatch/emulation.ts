/** What a client sees under `emulate-standalone`: only errors from which clients of a single Redis recover. */

import { ErrorReply } from '../commands/reply.ts';
import type { Config } from '../config/config.ts';
import type { Client } from './client.ts';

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

/** Returns undefined if the connection must be closed instead, which is how Redis leaves a write's outcome open. */
export function emulatedError(error: ErrorReply): ErrorReply | undefined {
  if (MAY_HAVE_CHANGED.test(error.message)) return undefined;
  return IS_UNAVAILABLE.test(error.message) ? LOADING : error;
}
