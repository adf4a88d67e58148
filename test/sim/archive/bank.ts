/** A simulated cluster whose clients transfer money, and the operator's tools around it. */

import assert from 'node:assert/strict';
import type { Env } from '../../../src/env/env.ts';
import type { Bucket } from '../../../src/tools/backup/bucket-place.ts';
import type { ClusterToolParts } from '../../../src/tools/backup/run-cluster-backup.ts';
import { BankLedger } from '../../support/bank-ledger.ts';
import { operatorMachine, toolPartsOf } from '../node/backups.ts';
import { formationOf } from '../node/formation.ts';
import type { Machine } from '../node/machine.ts';
import { argumentsOf, machineName } from '../node/setting.ts';
import { areReady, SimCluster } from '../node/sim-cluster.ts';
import { Talker } from '../node/talker.ts';

export const SKEW_MS = 150;
export const TARGET = 's3://backups';

export interface Shape {
  readonly nodes: number;
  readonly replicas: number;
}

/** A tool that runs on a machine of its own. */
export interface Tool<T> {
  readonly machine: Machine;
  readonly lines: readonly string[];
  /** Set once it has ended by itself. */
  outcome: { readonly value: T } | { readonly error: unknown } | undefined;
}

export class Bank extends SimCluster {
  readonly ledger = new BankLedger(this.random.split('transfers'), () => this.wallMs);
  /** The machines that belong to the cluster. */
  readonly members: Machine[] = [];
  encryptionKey: Uint8Array | undefined = undefined;
  private readonly shape: Shape;
  private names = 0;

  constructor(seed: number, shape: Shape) {
    super(seed);
    this.shape = shape;
  }

  get wallMs(): number {
    return this.loop.clock.wallMs();
  }

  override note(event: string): void {
    super.note(`${new Date(this.wallMs).toISOString().slice(11, 23)} ${event}`);
  }

  async form(): Promise<void> {
    const { images, ms } = await formationOf(this.shape);
    this.loop.wallOffsetMs += ms;
    for (const image of images) this.startMember([], image);
    await this.until('the cluster has formed', () => areReady(this.members));
  }

  startMember(seeds: readonly string[], image?: ReturnType<Machine['disk']['image']>): Machine {
    const index = this.machines.length;
    const tuning = { appendfsync: 'everysec', requestTimeoutMs: 1_000, copyThreshold: 1 << 20 };
    const args = argumentsOf({ ...this.shape, ...tuning, index, seeds });
    const machine = this.addMachine({ name: machineName(index), args, image, skewMs: ((index % 3) - 1) * SKEW_MS });
    this.members.push(machine);
    machine.start();
    return machine;
  }

  async until(what: string, isSo: () => boolean): Promise<void> {
    assert.ok(await this.reaches(isSo, { withinMs: 120_000, stepMs: 20 }), `waited in vain until ${what}`);
  }

  /** Starts clients at the present members. The result ends them. */
  startTransfers(clients: number, restMs: number): () => Promise<unknown> {
    const state = { isOpen: true };
    const running = Array.from({ length: clients }, async () => {
      const talker = this.talkerAt(this.members);
      for (; state.isOpen; await talker.sleep(restMs))
        await this.ledger.transfer(async (commands) => (await talker.ask(commands)).kind === 'done');
    });
    return () => {
      state.isOpen = false;
      return this.loop.settle(Promise.all(running));
    };
  }

  startTool<T>(open: (env: Env) => Bucket, run: (parts: ClusterToolParts) => Promise<T>): Tool<T> {
    const lines: string[] = [];
    const machine = operatorMachine(this, this.names++);
    const tool: Tool<T> = { machine, lines, outcome: undefined };
    const print = (line: string): void => {
      lines.push(line);
      this.note(`tool at ${machine.name}: ${line}`);
    };
    machine
      .runTool(async (env) => {
        env.disk.makeDirectory('/data');
        const value = await run(toolPartsOf(env, { print, encryptionKey: this.encryptionKey, open: () => open(env) }));
        tool.outcome = { value };
      })
      .catch((error: unknown) => {
        this.note(`tool at ${machine.name} fails: ${String(error)}`);
        tool.outcome = { error };
      });
    return tool;
  }

  /** Waits for the tool, and rejects if it has failed. */
  async resultOf<T>(tool: Tool<T>): Promise<T> {
    await this.until('a tool has ended', () => tool.outcome !== undefined);
    if (tool.outcome === undefined || 'error' in tool.outcome) throw tool.outcome?.error;
    return tool.outcome.value;
  }

  /** Starts a server on a restored directory, and compares it with the ledger. Requires: the transfers have ended. */
  async audit(copy: Machine, atMs: number): Promise<void> {
    copy.start();
    await this.until('the copy serves', () => areReady([copy]));
    this.ledger.audit(await this.loop.settle(this.talkerAt([copy]).askSurely([this.ledger.question])), atMs, SKEW_MS);
    copy.end('killed');
  }

  talkerAt(machines: readonly Machine[]): Talker {
    const name = `client ${this.names++}`;
    const world = {
      loop: this.loop,
      network: this.network,
      swarm: { thinkMs: 0, clientTimeoutMs: 2_000, sticky: 1, padding: 0, tag: '' },
      targets: machines.map((machine) => machine.name),
      isOpen: () => true,
      note: () => undefined,
      violation: (what: string) => this.violation(what),
    };
    return new Talker(world, { name, random: this.random.split(name) });
  }
}
