/**
 * Limits the memory that connections hold between commands: the commands queued by MULTI and the keys of WATCH. The limit
 * is for all connections together, because many transactions fill the heap as well as one does.
 */

import { ErrorReply } from '../commands/reply.ts';
import { mebibytes } from '../util/budget.ts';
import type { Client } from './client.ts';
import type { Machine } from './machine.ts';

/** Heap for a queued command, for each of its arguments, and for a watched key. */
export const COMMAND_BYTES = 400;
export const ARGUMENT_BYTES = 16;
export const WATCH_BYTES = 400;

/** Share of the heap, and of the machine's memory for the bytes of arguments, which are outside the heap. */
const MAX_SHARE = 0.25;

/**
 * The total is checked each time a connection's part has grown by this much. So a small transaction is never refused
 * because of the large ones of others.
 */
const HEAP_STEP_BYTES = 32 * 1024;
const DATA_STEP_BYTES = 256 * 1024;

interface HoldingServer {
  readonly machine: Machine;
  readonly clients: ReadonlyMap<number, Client>;
}

/** Counts more memory for the client's transaction. Returns an error, and counts nothing, if that exceeds a limit. */
export function holdMemory(
  server: HoldingServer,
  client: Client,
  heapBytes: number,
  dataBytes: number,
): ErrorReply | undefined {
  const heap = client.heldHeapBytes + heapBytes;
  const data = client.heldDataBytes + dataBytes;
  const isDue =
    Math.floor(heap / HEAP_STEP_BYTES) > Math.floor(client.heldHeapBytes / HEAP_STEP_BYTES) ||
    Math.floor(data / DATA_STEP_BYTES) > Math.floor(client.heldDataBytes / DATA_STEP_BYTES);
  const refusal = isDue ? refusalOf(server, client, heap, data) : undefined;
  if (refusal !== undefined) return refusal;
  client.heldHeapBytes = heap;
  client.heldDataBytes = data;
  return undefined;
}

function refusalOf({ machine, clients }: HoldingServer, client: Client, heap: number, data: number) {
  let allHeap = heap;
  let allData = data;
  for (const other of clients.values()) {
    if (other === client) continue;
    allHeap += other.heldHeapBytes;
    allData += other.heldDataBytes;
  }
  const maxHeap = machine.heapLimitBytes * MAX_SHARE;
  const maxData = machine.memoryLimitBytes * MAX_SHARE;
  if (allHeap <= maxHeap && allData <= maxData) return undefined;
  const limit = allHeap > maxHeap ? `${mebibytes(maxHeap)} of the heap` : `${mebibytes(maxData)} of memory`;
  return new ErrorReply(`OOM the queued commands and watched keys of all clients would take more than ${limit}`);
}
