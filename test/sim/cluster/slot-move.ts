/**
 * Moves one slot to other replicas while everything goes on: the product's move core, driven by some node. When that
 * node crashes another one begins anew from what the document says. Leavers forget the slot at some time after the
 * move.
 */

import type { MemberId } from '../../../src/cluster/member.ts';
import type { Replicas } from '../../../src/cluster/replicas.ts';
import type {
  ChosenCopy,
  MoveAnswer,
  MoveCore,
  MoveEffect,
  MoveEvent,
  MoveRequest,
} from '../../../src/repl/moves/move-core.ts';
import { slotOfRow, type RowName } from '../../../src/keyspace/rows/row-name.ts';
import { compareVersions, equalVersions, ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import type { Prng } from '../prng.ts';
import type { SimNode, World } from './node.ts';

/** How often it is looked whether the driver is still there. */
const WATCH_MS = 10;

/** Deadline of settling one row. */
const SETTLE_MS = 60;

export class SlotMove {
  private finished = false;
  private readonly world: World;
  private readonly random: Prng;
  private readonly slot: number;
  private readonly replicas: Replicas;
  private readonly epoch: number;
  private driver: SimNode | undefined;
  private life = 0;
  private core: MoveCore | undefined;

  constructor(options: { world: World; random: Prng; slot: number; to: readonly MemberId[] }) {
    this.world = options.world;
    this.random = options.random;
    this.slot = options.slot;
    const { placement } = this.world;
    const from = placement.replicas(placement.latest, this.slot).current;
    this.replicas = { current: from, incoming: options.to };
    this.epoch = placement.commit(this.slot, this.replicas);
  }

  start(): void {
    this.tell(this.epoch);
    this.watch();
  }

  /** Tells everybody of an epoch, each after a while of its own. */
  private tell(epoch: number): void {
    for (const node of this.world.nodes) {
      this.world.kernel.after(this.random.next() * 250, () => {
        if (node.up) node.view = Math.max(node.view, epoch);
      });
    }
  }

  private watch(): void {
    if (this.finished) return;
    if (this.driver === undefined || !this.driver.up || this.driver.life !== this.life) this.begin();
    this.world.kernel.after(WATCH_MS, () => this.watch());
  }

  private begin(): void {
    const driver = this.random.pick(this.world.nodes);
    if (!driver.up) return;
    driver.view = Math.max(driver.view, this.epoch);
    this.driver = driver;
    this.life = driver.life;
    const limits = { listLimit: 1, settleWindow: 2, timeoutMs: 25, retryMs: 10 };
    this.core = this.world.rules.move({ slot: this.slot, replicas: this.replicas, limits });
    this.step(this.core, { kind: 'start' });
  }

  private step(core: MoveCore, event: MoveEvent): void {
    const driver = this.driver as SimNode;
    if (core !== this.core || this.finished || !driver.up || driver.life !== this.life) return;
    for (const effect of core.step(event, this.world.kernel.nowMs)) this.carryOut(core, driver, effect);
    const wakeInMs = core.wakeAtMs - this.world.kernel.nowMs;
    if (wakeInMs !== Number.POSITIVE_INFINITY) {
      this.world.kernel.after(wakeInMs, () => {
        if (core.wakeAtMs <= this.world.kernel.nowMs) this.step(core, { kind: 'wake' });
      });
    }
  }

  private carryOut(core: MoveCore, driver: SimNode, effect: MoveEffect): void {
    switch (effect.kind) {
      case 'ask': {
        const replica = this.world.nodes[effect.to] as SimNode;
        this.world.network.send(driver.id, effect.to, () => {
          if (!replica.up) return;
          const answer = this.answer(replica, effect.request);
          this.world.network.send(effect.to, driver.id, () =>
            this.step(core, { kind: 'answer', id: effect.id, answer }),
          );
        });
        break;
      }
      case 'settle':
        this.settle(core, driver, effect);
        break;
      case 'bulk-copy':
        throw new Error('this driver copies row by row, so the move must not ask for a bulk copy');
      case 'done':
        this.complete();
        break;
    }
  }

  private answer(replica: SimNode, request: MoveRequest): MoveAnswer {
    const { rules } = this.world;
    if (rules.fences) replica.view = Math.max(replica.view, this.epoch);
    if (request.kind === 'fence') return { kind: 'fenced' };
    const { after, limit } = request;
    const rows = replica.store
      .rows()
      .filter((row) => slotOfRow(row) === request.slot && (after === undefined || row > after))
      .sort();
    // A list shows only what is durable.
    replica.store.sync(replica.store.unsynced);
    const listed = rows.slice(0, limit).flatMap((name) => {
      const held = replica.store.read(name)?.held;
      return held === undefined ? [] : [{ name, version: rules.comparesVersions ? held.version : ZERO_VERSION }];
    });
    return { kind: 'rows', rows: listed, complete: rows.length <= limit };
  }

  private settle(core: MoveCore, driver: SimNode, { row, copy }: Extract<MoveEffect, { kind: 'settle' }>): void {
    const { rules, kernel } = this.world;
    if (rules.copies !== 'majority') {
      if (rules.copies === 'one') this.copyFromOne(row);
      kernel.after(0, () => this.step(core, { kind: 'settled', row, done: true }));
      return;
    }
    let waits = true;
    const settled = (done: boolean): void => {
      if (waits) this.step(core, { kind: 'settled', row, done });
      waits = false;
    };
    const change = (): void =>
      driver.change(row, { kind: 'get' }, kernel.nowMs + SETTLE_MS, (outcome) => settled(outcome.kind === 'done'));
    if (copy === undefined) change();
    else this.copy(driver, row, copy, (isThere) => (isThere ? settled(true) : change()));
    kernel.after(6 * SETTLE_MS, () => settled(false));
  }

  /** As in src/repl/moves/chosen-copies.ts. */
  private copy(driver: SimNode, row: RowName, { version, to }: ChosenCopy, done: (isThere: boolean) => void): void {
    const held = driver.store.read(row)?.held;
    if (held === undefined || !equalVersions(held.version, version)) {
      done(false);
      return;
    }
    let open = to.length;
    const request = { kind: 'accept', row, ballot: version, next: version, value: held.value } as const;
    for (const member of to) {
      driver.ask(member, this.epoch, request, (answer) => {
        const hasNewer = answer.kind === 'conflict' && compareVersions(answer.held, version) >= 0;
        if (answer.kind !== 'accepted' && !hasNewer) done(false);
        else if (--open === 0) done(true);
      });
    }
  }

  /** What a hurried implementation does. */
  private copyFromOne(row: RowName): void {
    const source = this.world.nodes[this.replicas.current[0] as MemberId] as SimNode;
    const held = source.store.read(row)?.held;
    if (held === undefined) return;
    for (const member of this.replicas.incoming) {
      const target = this.world.nodes[member] as SimNode;
      const there = target.store.read(row)?.held;
      if (there === undefined || there.version.stamp < held.version.stamp) target.store.write(row, held);
      target.store.sync(target.store.unsynced);
    }
  }

  private complete(): void {
    const epoch = this.world.placement.commit(this.slot, { current: this.replicas.incoming, incoming: [] });
    this.tell(epoch);
    this.finished = true;
    for (const member of this.replicas.current) {
      if (this.replicas.incoming.includes(member)) continue;
      const leaver = this.world.nodes[member] as SimNode;
      this.world.kernel.after(this.random.next() * 300, () => this.leave(leaver, epoch));
    }
  }

  private leave(leaver: SimNode, epoch: number): void {
    if (!leaver.up) return;
    leaver.view = Math.max(leaver.view, epoch);
    const { placement } = this.world;
    const replicas = placement.replicas(placement.latest, this.slot);
    if (!replicas.current.includes(leaver.id) && !replicas.incoming.includes(leaver.id)) leaver.leave(this.slot);
  }
}
