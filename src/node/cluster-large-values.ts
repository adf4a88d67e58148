/** Connects both ends of the transfers of large values (docs/design/large-values.md) to the node and the bus. */

import { utf8 } from '../util/bytes.ts';
import type { Answer } from '../cluster/bus.ts';
import { busMethod, METHOD_FAILED } from '../cluster/bus-method.ts';
import { priority } from '../cluster/frame.ts';
import type { Store } from '../engine/store.ts';
import { type Env, sleep } from '../env/env.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import { slotOfRow } from '../keyspace/rows/row-name.ts';
import { isLockedState, lockOfState } from '../keyspace/state/row-state.ts';
import { equalVersions } from '../keyspace/versions/version.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { Replica } from '../repl/replica/replica.ts';
import type { RowCopies } from '../repl/replica/row-copies.ts';
import { Uploads } from '../repl/replica/uploads.ts';
import { PHASE_TIMEOUT_MS } from '../repl/register/register-limits.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import { RemoteStreams } from '../run/cluster/remote-streams.ts';
import type { TransferDeps } from '../run/cluster/value-transfers.ts';
import type { MemberCalls } from './cluster-calls.ts';

/** How long another node may take to store a part of an upload, or to send a part of a stream. */
const PART_TIMEOUT_MS = 10_000;

/** How long a transaction waits before it looks again for a copy that is not ready. */
const COPY_WAIT_MS = 5;

/**
 * How long after a lock's deadline a replica that keeps an upload still waits for a reachable node to commit. No client
 * waits for the key then, and the transaction may have further values to upload over a slow link.
 */
const PATIENCE_MS = 600_000;

/** The parts that are created after the uploads, and are used only later. */
interface LaterParts {
  readonly replica: Replica;
  readonly coordinator: Coordinator;
}

interface UploadsDeps {
  readonly env: Env;
  readonly store: Store;
  readonly keyspace: Keyspace;
  readonly calls: MemberCalls;
}

/** Creates the receiving end of uploads, and registers it on the bus. */
export function newUploads({ env, store, keyspace, calls }: UploadsDeps, parts: LaterParts): Uploads {
  const uploads = new Uploads({
    env,
    store,
    keyspace,
    votesOn: (slot, epoch) => parts.replica.votesOn(slot, epoch),
    isUnlocked: (row, id) =>
      new Promise((resolve) => {
        const { coordinator } = parts;
        coordinator.read(row, 'none', coordinator.nowMs() + PHASE_TIMEOUT_MS, (read) => {
          const lock = read.kind === 'done' && isLockedState(read.state) ? lockOfState(read.state) : undefined;
          const isLocked = lock !== undefined && equalVersions(lock.id, id);
          if (isLocked) coordinator.endLock?.(row, { ...lock, deadlineMs: lock.deadlineMs + PATIENCE_MS });
          resolve(read.kind === 'done' && !isLocked);
        });
      }),
  });
  calls.serve(busMethod.UPLOAD, ({ message }, answer) => {
    void answerWith(uploads.answer(message.payload, message.epoch), answer);
  });
  return uploads;
}

async function answerWith(promised: Promise<Uint8Array | { readonly failed: string }>, answer: Answer): Promise<void> {
  const told = await promised;
  if ('failed' in told) answer(utf8(told.failed), METHOD_FAILED);
  else answer(told);
}

type SendingDeps = Pick<UploadsDeps, 'env' | 'calls'> & { readonly keeper: TopologyKeeper };

/** Creates both ends of the streams in the replies to forwarded reads, and registers them on the bus. */
export function newRemoteStreams({ env, calls, keeper }: SendingDeps, coordinator: Coordinator): RemoteStreams {
  const streams = new RemoteStreams({
    timers: env.timers,
    self: () => keeper.self,
    firstNumber: coordinator.newestStamp,
    ask: (to, payload, answered) =>
      calls.ask(keeper.nameOf(to), { method: busMethod.STREAM, payload }, answered, PART_TIMEOUT_MS),
  });
  calls.serve(busMethod.STREAM, ({ message }, answer) => void answerWith(streams.answer(message.payload), answer));
  return streams;
}

interface TransferParts extends LaterParts {
  readonly uploads: Uploads;
  readonly copies: RowCopies;
}

/** Creates what a transaction needs to upload and fetch values. */
export function newTransfers(
  { env, calls, keeper }: SendingDeps,
  { replica, coordinator, uploads, copies }: TransferParts,
): TransferDeps {
  return {
    env,
    view: keeper,
    nowMs: () => coordinator.nowMs(),
    limit: () => copies.limit,
    ask: (to, payload, epoch, answered) => {
      if (to === keeper.self) {
        void uploads.answer(payload, epoch).then((told) => answered(!('failed' in told)));
        return;
      }
      const deadlineMs = coordinator.nowMs() + PART_TIMEOUT_MS;
      const outgoing = { method: busMethod.UPLOAD, priority: priority.REPAIR, deadlineMs, epoch, payload };
      calls.request(keeper.nameOf(to), outgoing, (answer) => answered(answer !== undefined));
    },
    fetch: async (row, version) => {
      const slot = slotOfRow(row);
      // A replica that is not behind gets the transaction's lock in a moment. And a node that is deleting slots which
      // it does not own might delete a copy too.
      const waits = replica.isThere(slot) ? !copies.isBehind(slot) : replica.slotsToDrop > 0;
      const { rowsCopied } = copies.counts;
      await (waits ? sleep(env.timers, COPY_WAIT_MS) : copies.bring(row, version));
      return !waits && copies.counts.rowsCopied > rowsCopied;
    },
    fetched: (row) => copies.fetched(row),
  };
}
