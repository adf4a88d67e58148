/**
 * Marks cuts in the WAL while an archive is registered.
 *
 * Invariant: a write follows a mark of the current cut, and no message leaves before a notice of that cut. So whatever a
 * write causes, on any node, is in no earlier cut than the write.
 */

import { notice } from '../../cluster/rpc.ts';
import { stretchesOf } from '../../cluster/slot-stretches.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import type { Topology } from '../../cluster/topology.ts';
import { wire } from '../../util/wire.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import type { Kernel } from '../../kernel/kernel.ts';
import { CUT_KEY, CUT_MARK, CUT_MS, MAX_SKEW_MS, NODE_SETTINGS } from '../../keyspace/rows/cut-mark.ts';
import { readNow } from '../../keyspace/rows/read-now.ts';
import { CEILING_STEP_MS, IDLE_MS, msOfStamp } from '../../keyspace/versions/hlc.ts';
import type { Backups } from '../backups/backups.ts';
import { EMPTY, textOf, utf8 } from '../../util/bytes.ts';

export const CUT = notice({
  name: 'CUT',
  number: 231,
  since: '53a3ffc2',
  needs: 'archive',
  route: 'any → any',
  purpose: 'the following messages were sent after this cut of the archive',
  request: wire.struct({ archive: wire.u64, cut: wire.u64 }),
});

/** The durable value with the `Registration`, as JSON. */
const REGISTRATION = 'archive';

/** A node that marks its WAL stops raising its clock ceiling about this far beyond its last mark. */
const CEILING_LEAD_MS = IDLE_MS + 2 * CEILING_STEP_MS;

interface Cut {
  readonly archive: number;
  readonly cut: number;
}

interface Registration {
  readonly archive: number;
  /** 0 once it has been stopped. */
  readonly sinceMs: number;
  /** Whether the node had no slot then, so that its WAL from the origin on can stand in for a base. */
  readonly wasEmpty: boolean;
  /** As in `Identity`. Release 53a3ffc2 does not store it. */
  readonly foreignCeiling?: number;
}

export class Recorder {
  registration: Registration = { archive: 0, sinceMs: 0, wasEmpty: false };
  private readonly kernel: Kernel;
  private readonly backups: Backups;
  private cut = 0;
  /** The archive whose cuts this node passes on, or 0. */
  private heardArchive = 0;
  /** What each peer has said last, while this node has no cluster. */
  private readonly heardBeforeJoin = new Map<NodeName, Cut>();
  private markedCut = 0;
  private markedTopology: Topology | undefined = undefined;
  private hasNewSettings = true;
  private hasReadClock = false;
  private isListening = false;
  /** Covers the time from the start until the recovery itself reports that writes may be missing. */
  private mayHaveLostWrites: boolean;

  constructor(kernel: Kernel, backups: Backups) {
    this.kernel = kernel;
    this.backups = backups;
    this.mayHaveLostWrites = kernel.cluster?.boot.mayHaveLostWrites === true;
    const stored = kernel.engine.getValue(REGISTRATION);
    if (stored !== undefined) this.registration = JSON.parse(textOf(stored)) as Registration;
    kernel.cluster?.keeper.onTopology((topology) => this.hearMembers(topology));
  }

  get isOn(): boolean {
    return this.registration.sinceMs > 0;
  }

  /** Whether a member runs a release that does not pass cuts on. */
  get hasOlderMember(): boolean {
    const { cluster } = this.kernel;
    const members = cluster?.keeper.topology?.members ?? [];
    return members.some(({ identity }) => cluster?.bus.lastCapabilitiesOf(identity)?.has('archive') === false);
  }

  /** Continues after a restart. The last cut may have come from a clock that is ahead. */
  async resume(): Promise<void> {
    const { registration } = this;
    const { env, engine } = this.kernel;
    if (!engine.retention.isOn) await engine.retention.turn(true);
    const last = await readNow(engine, CUT_KEY);
    const cut = last === undefined ? 0 : CUT_MARK.decode(last).cut;
    this.advance({ archive: registration.archive, cut });
    if (this.mayHaveUnmarkedWrites(cut)) {
      env.log.warn(
        'an earlier release or a repair has changed the data, so the archive needs a new base of this node',
        {
          event: 'backup',
        },
      );
      await this.register(registration.archive);
    } else if (registration.foreignCeiling === undefined) await this.store(registration);
    this.listen();
    this.tryToMark();
  }

  ready(): void {
    this.mayHaveLostWrites = false;
  }

  async register(archive: number, wasEmpty = false): Promise<void> {
    const { env, engine } = this.kernel;
    const stored = this.store({ archive, sinceMs: env.clock.wallMs(), wasEmpty });
    const retained = engine.retention.turn(true);
    this.listen();
    this.moveTo(this.cut, archive);
    this.noteSettings();
    env.log.info('began to retain the WAL for an archive', { event: 'backup' });
    await Promise.all([stored, retained]);
  }

  async unregister(): Promise<void> {
    const { env, engine, cluster } = this.kernel;
    if (!this.isOn) return;
    await engine.retention.turn(false);
    await this.store({ ...this.registration, sinceMs: 0 });
    cluster?.bus.setPreface(undefined);
    env.log.info('stopped retaining the WAL for an archive', { event: 'backup' });
  }

  /**
   * Members of any cluster may call a node that has none. If it registered their archive and then joined another cluster,
   * it would keep its WAL for an archiver that never comes.
   */
  hear(heard: Cut, from: NodeName): void {
    const { keeper, bus } = this.kernel.cluster ?? {};
    const own = keeper?.clusterId;
    if (own === undefined) this.heardBeforeJoin.set(from, heard);
    // The bus drops the notices of other clusters only from the end of the tick in which this node has joined.
    else if ((bus?.clusterIdOf(from) ?? own) === own && this.advance(heard)) this.registerIfNew();
  }

  /** Writes a mark with the settings, from which a reader can begin, and returns its cut. Throws `EngineError`. */
  markBase(): number {
    this.hasNewSettings = true;
    this.mark(false);
    return this.cut;
  }

  /** If the store refuses writes, the mark precedes the next one that it accepts. */
  tryToMark(): void {
    try {
      this.mark(false);
    } catch (error) {
      if (!isStorageError(error)) throw error;
    }
  }

  /** Returns whether the cut is new. A node that the archiver has not reached yet passes cuts on too. */
  private advance({ archive, cut }: Cut): boolean {
    const isStopped = !this.isOn && archive === this.registration.archive;
    if (cut <= this.cut || isStopped || cut * CUT_MS > this.kernel.env.clock.wallMs() + MAX_SKEW_MS) return false;
    this.moveTo(cut, this.isOn ? this.registration.archive : archive);
    return true;
  }

  /** A node that has just joined is empty, even if it has the slots of a member that it replaces. */
  private hearMembers({ members }: Topology): void {
    const heard = members.flatMap(({ identity }) => this.heardBeforeJoin.get(identity) ?? []);
    this.heardBeforeJoin.clear();
    for (const each of heard) this.advance(each);
    this.registerIfNew(heard.length > 0);
  }

  /** A new node does not wait for the archiver, so that its slots have no gap. */
  private registerIfNew(hasJustJoined = false): void {
    if (this.isOn || [0, this.registration.archive].includes(this.heardArchive)) return;
    if (!hasJustJoined && this.hasSlots) return;
    this.register(this.heardArchive, true).catch((error: unknown) =>
      this.kernel.env.log.error('failed to store the registration of an archive', { cause: String(error) }),
    );
  }

  /** A release without archives continues the WAL, and a restore would take all its writes for part of the last cut. */
  private mayHaveUnmarkedWrites(lastCut: number): boolean {
    const { foreignCeiling } = this.kernel.identity;
    const known = this.registration.foreignCeiling;
    // Release 53a3ffc2 marks its writes but leaves the same trace, and an upgrade from it must not cause a gap.
    if (known === undefined) return msOfStamp(foreignCeiling) - lastCut * CUT_MS > CEILING_LEAD_MS;
    return known !== foreignCeiling;
  }

  private get hasSlots(): boolean {
    const { topology, self = 0 } = this.kernel.cluster?.keeper ?? {};
    return stretchesOf(topology?.slots ?? []).some(({ entry }) => entry.replicas.current.includes(self));
  }

  private get isSound(): boolean {
    const { server, cluster } = this.kernel;
    if (cluster !== undefined && cluster.keeper.topology === undefined) return false;
    return !(this.mayHaveLostWrites || server.mayLackWrites || server.restore?.isOn === true || this.hasOlderMember);
  }

  private store(registration: Registration): Promise<void> {
    this.registration = { ...registration, foreignCeiling: this.kernel.identity.foreignCeiling };
    return this.kernel.engine.setValue(REGISTRATION, utf8(JSON.stringify(this.registration)));
  }

  private listen(): void {
    if (this.isListening) return;
    this.isListening = true;
    const { engine, cluster, server } = this.kernel;
    engine.beforeWrite.listen((frees) => this.mark(frees));
    server.keyspace.features.onStored.listen(() => this.noteSettings());
    if (cluster !== undefined) cluster.keeper.onTopology(() => this.tryToMark());
    else server.keyspace.linkedKeys.onPolicies.listen(() => this.noteSettings());
  }

  private noteSettings(): void {
    this.hasNewSettings = true;
    this.tryToMark();
  }

  private mark(frees: boolean): void {
    if (!this.isOn) return;
    if (!this.hasReadClock) this.readClock();
    const { engine, cluster } = this.kernel;
    const topology = cluster?.keeper.topology;
    // A standalone server that is becoming a cluster serves nobody. A mark would be unsound, and cause a gap.
    if (cluster !== undefined && topology === undefined && !this.registration.wasEmpty) return;
    const hasSettings = this.hasNewSettings || topology !== this.markedTopology;
    if (this.cut === this.markedCut && !hasSettings) return;
    const { cut, isSound, registration } = this;
    const settings = hasSettings ? this.settings() : EMPTY;
    engine.writeMark(CUT_KEY, CUT_MARK.encode({ cut, sinceMs: registration.sinceMs, isSound, settings }), frees);
    this.markedCut = cut;
    this.markedTopology = topology;
    this.hasNewSettings = false;
  }

  /** The clock is read once for each event, so that it puts no cut between the batches of one step. */
  private readClock(): void {
    this.hasReadClock = true;
    void Promise.resolve().then(() => (this.hasReadClock = false));
    const now = Math.floor(this.kernel.env.clock.wallMs() / CUT_MS);
    // If the clock was set far back, so is the cut, and the archiver begins again with a new base.
    if (now > this.cut || (this.cut - now) * CUT_MS > MAX_SKEW_MS) this.moveTo(now, this.registration.archive);
  }

  private moveTo(cut: number, archive: number): void {
    this.cut = cut;
    this.heardArchive = archive;
    const payload = CUT.request.encode({ archive, cut });
    this.kernel.cluster?.bus.setPreface({ method: CUT.number, needs: 'archive', payload });
  }

  private settings(): Uint8Array {
    const { features, linkedKeys } = this.kernel.server.keyspace;
    const keeper = this.kernel.cluster?.keeper;
    return NODE_SETTINGS.encode({
      topology: keeper?.topology === undefined ? EMPTY : keeper.bytesOf(keeper.topology),
      others: {
        features: features.names,
        policies: keeper === undefined ? linkedKeys.policies : [],
        keepsRedisRule: this.backups.keepsRedisRule,
      },
    });
  }
}
