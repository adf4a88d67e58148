/**
 * The harness for simulated nodes: one event loop, one network, an operator, and machines that start through `Node.start`.
 * Scenarios, random runs, linked centres and large clusters extend it with their own steps and checks.
 */

import { EventLoop, type Life } from '../event-loop.ts';
import { Prng } from '../prng.ts';
import { isSettled } from './inside.ts';
import { Machine, type MachineOptions, type MachineWorld } from './machine.ts';
import { type Host, SimNetwork } from './network.ts';
import { RespClient, type RespEvents } from './resp-client.ts';
import { CLIENT_PORT } from './setting.ts';

export class SimCluster implements MachineWorld {
  readonly loop: EventLoop;
  readonly network: SimNetwork;
  readonly random: Prng;
  readonly machines: Machine[] = [];
  readonly violations: string[] = [];
  /** What the machines have done and logged. */
  readonly events: string[] = [];
  protected readonly operator: { readonly network: SimNetwork; readonly host: Host; readonly life: Life };

  /** `random` is the source of the machines. */
  constructor(seed: number, { loop = new EventLoop(), random = new Prng(seed) } = {}) {
    this.loop = loop;
    this.random = random;
    this.network = new SimNetwork({ loop, random: new Prng(seed).split('network') });
    this.operator = { network: this.network, host: this.network.addHost('operator', false), life: loop.life() };
  }

  get nowMs(): number {
    return this.loop.nowUs / 1000;
  }

  note(event: string): void {
    this.events.push(event);
  }

  violation(what: string): void {
    this.violations.push(what);
  }

  /** The machine is not started yet. */
  addMachine(options: MachineOptions): Machine {
    const machine = new Machine(this, options);
    this.machines.push(machine);
    return machine;
  }

  /** Opens a connection from the operator to a machine. */
  connectTo(name: string, events: RespEvents, port = CLIENT_PORT): RespClient {
    const { network, host, life } = this.operator;
    return new RespClient(network.of(host, life), { host: name, port }, events);
  }

  /** Lets time pass in steps until the condition holds. Returns false if it does not within the time. */
  async reaches(isSo: () => boolean | Promise<boolean>, wait: { withinMs: number; stepMs: number }): Promise<boolean> {
    for (const untilMs = this.nowMs + wait.withinMs; ; await this.loop.advance(wait.stepMs)) {
      const answer = isSo();
      // Awaiting a plain value would let the nodes run between the look and the step.
      if (typeof answer === 'boolean' ? answer : await answer) return true;
      if (this.nowMs > untilMs) return false;
    }
  }
}

/** Whether these machines are one settled cluster, or one standalone node that serves. */
export function areReady(machines: readonly Machine[]): boolean {
  const nodes = machines.map(({ node }) => node);
  return nodes.length === 1 ? nodes[0] !== undefined : isSettled(nodes, nodes.length);
}
