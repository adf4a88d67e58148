/** The connection of a client without one: for commands sent by other nodes, or run by the node itself. */

import { Client, type DataServer } from './client.ts';
import { type ClientConnection, PLAIN_PORT } from './client-connection.ts';

function nothing(): void {
  return;
}

export const NO_CONNECTION: ClientConnection = {
  portKind: PLAIN_PORT,
  peer: '',
  local: '',
  setProtocol: nothing,
  authenticated: true,
  replyMode: 'off',
  setReplyMode: nothing,
  outputClass: 'normal',
  idleExempt: true,
  isBlocked: false,
  isOpen: true,
  push: nothing,
  pushBehind: nothing,
  closeAfterReply: nothing,
  close: nothing,
  park: nothing,
  pauseReading: nothing,
  resumeReading: nothing,
  counters: () => ({
    queryBuffer: 0,
    queryBufferFree: 0,
    outputBuffer: 0,
    outputMemory: 0,
    outputChunks: 0,
    bytesIn: 0,
    bytesOut: 0,
    pending: 0,
    idleSeconds: 0,
  }),
};

/** Stands in for a client of another node. */
export function standInFor(server: DataServer, { isResp3, database }: { isResp3: boolean; database: number }): Client {
  const client = new Client({ server, id: 0, connection: NO_CONNECTION, nowMs: 0, authenticated: true });
  client.protocol = isResp3 ? 3 : 2;
  client.database = database;
  return client;
}

/** Whether it stands in for a client of another node. */
export function isStandIn({ connection }: Client): boolean {
  return connection === NO_CONNECTION;
}
