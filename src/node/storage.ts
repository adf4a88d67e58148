/** Opens a node's engine and keyspace. */

import { resolve } from 'node:path';
import type { ClusterClock } from '../cluster/cluster-clock.ts';
import type { Config } from '../config/config.ts';
import { planMemory, MAX_MEMTABLE_BYTES } from '../config/memory-budget.ts';
import type { EngineError } from '../engine/engine-error.ts';
import { Engine } from '../engine/engine.ts';
import { type ManifestStore, FEATURES_VALUE } from '../engine/manifest/manifest.ts';
import { type EngineOptions, RESERVED_MEMTABLES } from '../engine/options.ts';
import { defaultTableFormat } from '../engine/table/writer.ts';
import type { Env } from '../env/env.ts';
import { type Identity, identify, storedCeiling } from '../kernel/identity.ts';
import type { ModuleSet } from '../kernel/module-set.ts';
import { ACL_DEFAULT, aclDefaultIn, inferAclDefault } from '../keyspace/rows/acl-default.ts';
import { Features } from '../keyspace/rows/features.ts';
import { KeyspaceState } from '../keyspace/rows/keyspace-state.ts';
import { Keyspace } from '../keyspace/rows/keyspace.ts';
import { removeRowsWithLostValues } from '../keyspace/rows/lost-values.ts';
import { recountRows, RECOUNT } from '../keyspace/rows/recount.ts';
import { rowFilterState } from '../keyspace/rows/row-filter-state.ts';
import { CLOCK_CEILING, msOfStamp } from '../keyspace/versions/hlc.ts';
import { RESTORED_POLICIES } from '../repl/topology/topology-join.ts';
import { TOPOLOGY_KNOWN } from '../repl/topology/topology-keeper.ts';
import type { Machine } from '../dispatch/machine.ts';
import type { Server } from '../dispatch/server-state.ts';
import { utf8 } from '../util/bytes.ts';
import { hook, Hooks } from '../util/hooks.ts';
import { engineMemory } from './memory.ts';
import { mending, readOwnRows } from './mend-at-start.ts';

/** SSTables may take half of the file descriptors that clients cannot use, up to this number. */
const MAX_OPEN_TABLES = 65_536;

/** The module that the worker thread for flushes and compactions loads. */
const ROW_THREAD = import.meta.url.replace(/node\/storage(\.\w+)$/, 'keyspace/rows/row-thread$1');

/**
 * Whether rows are replicated to other nodes. Tombstones are kept unless this is known to be false, because a replica
 * could bring deleted rows back.
 */
export const REPLICATION = hook<{ readonly isShared: boolean }>('replication', 'node');

export interface StorageOptions {
  readonly env: Env;
  readonly config: Config;
  readonly machine: Machine;
  /** Opens the manifest in a directory. The default uses plain files, which the simulated disk supports. */
  readonly openManifest?: (directory: string) => ManifestStore;
  /** Called once if the disk fails permanently. No write is acknowledged afterwards, and the process should exit. */
  onFatal(error: EngineError): void;
}

export interface NodeStorage {
  readonly engine: Engine;
  readonly state: KeyspaceState;
  readonly identity: Identity;
  readonly keyspace: Keyspace;
  readonly clock: ClusterClock;
}

/** Rejects with an error for the operator. */
export async function openStorage(options: StorageOptions, clock: ClusterClock): Promise<NodeStorage> {
  const { env, config } = options;
  const directory = resolve(config.get('dir'));
  const state = new KeyspaceState();
  const hooks = new Hooks();
  const replication = hooks.use(REPLICATION);
  const engine = await Engine.open({
    ...env,
    directory,
    hooks: state.hooks,
    copiedValues: [CLOCK_CEILING, FEATURES_VALUE, RESTORED_POLICIES, ACL_DEFAULT],
    frequentValues: [CLOCK_CEILING],
    rules: {
      moduleUrl: ROW_THREAD,
      filterState: () => rowFilterState(state, replication.provider?.isShared !== false),
      filterAwaitsFlush: () => state.hasMarksInMemtable(),
    },
    options: engineSettings(config, options.machine),
    ...(options.openManifest === undefined ? {} : { openManifest: options.openManifest }),
    onFatal: (error) => options.onFatal(error),
  });
  const sequenceBefore = engine.lastSequence;
  try {
    await mending(engine, env.log, () => readOwnRows(engine));
    await mending(engine, env.log, () => state.load(engine, !mustRecount(engine)));
    state.countsAll = engine.getValue(TOPOLOGY_KNOWN) === undefined;
    if (aclDefaultIn(engine) === undefined)
      await engine.setValue(ACL_DEFAULT, utf8(inferAclDefault(engine, env.disk, directory)));
    const isAlone = startsAlone(config, engine);
    if (!isAlone) clock.distrust(msOfStamp(Number(storedCeiling(engine))));
    const identity = await identify(env, engine, sequenceBefore, clock);
    clock.onJump.listen(() => identity.hlc.jumped());
    if (isAlone) clock.catchUpWith(msOfStamp(identity.hlc.newest));
    const pieceBytes = config.get('string-piece-size');
    const keyspace = new Keyspace({
      store: engine,
      state,
      hooks,
      hlc: identity.hlc,
      actor: identity.actor,
      features: new Features(engine, hooks),
      timers: env.timers,
      pieceSizes: { pieceBytes, wholeBytes: Math.max(pieceBytes, config.get('string-max-whole-size')) },
    });
    return { engine, state, identity, keyspace, clock };
  } catch (error) {
    await engine.close();
    throw error;
  }
}

/** Data that belongs to a cluster is served as part of it, whatever the configuration says. */
export function startsAlone(config: Config, engine: Engine): boolean {
  return config.get('join').length === 0 && engine.getValue(TOPOLOGY_KNOWN) === undefined;
}

/** Loads what is derived from the rows, and counts the rows again if a repair has lost records. */
export async function loadKeyspace(
  { engine, state, keyspace }: NodeStorage,
  server: Server,
  modules: ModuleSet,
): Promise<void> {
  const { log } = server.env;
  await modules.load((load) => mending(engine, log, () => load(server, { hasLostRecords: mustRecount(engine) })));
  await mending(engine, log, () => keyspace.order.load());
  if (!mustRecount(engine)) return;
  state.order?.rebuild();
  state.changes?.markIncomplete();
  await mending(engine, log, async () => {
    const loss = 'unless other replicas have them, keys are missing or may have older values';
    log.warn(`records were lost in a repair; counting the keys again; ${loss}`, { event: 'repair' });
    const removed = await removeRowsWithLostValues(engine);
    const { rows, isDurable } = await recountRows(engine, state, keyspace);
    if (isDurable) await engine.setValue(RECOUNT, new Uint8Array(0));
    log.info('finished counting the keys', { rows, removed });
  });
}

function mustRecount(engine: Engine): boolean {
  return (engine.getValue(RECOUNT) ?? '').length > 0;
}

/** The engine's part of the configuration. */
function engineSettings(config: Config, machine: Machine): Partial<EngineOptions> {
  const compression = config.get('compression');
  const minValueBytes = config.get('blob-min-value-size');
  const spareFiles = Math.floor((machine.fileLimit - config.get('maxclients')) / 2);
  return {
    ...engineMemory(planMemory(config, machine.memoryLimitBytes)),
    // Compactions do not shrink with the memory budget, so neither does the space that is reserved for them.
    diskReserveBytes: RESERVED_MEMTABLES * (config.get('memtable-size') || MAX_MEMTABLE_BYTES),
    // The other half has room for the flush of a full memtable.
    lentReservePart: 1 / 2,
    maxOpenFiles: Math.max(1, Math.min(spareFiles, MAX_OPEN_TABLES)),
    format: {
      ...defaultTableFormat,
      compression,
      blobs: minValueBytes === 0 ? undefined : { minValueBytes, compression },
    },
    minIngestBytes: config.get('ingest-min-size'),
    compactionBytesPerSecond: config.get('compaction-rate-limit'),
    fsync: config.get('appendfsync'),
  };
}
