/**
 * A thin layer over the bus for the parts of a node: it sends requests and notices to one member or to all, and
 * registers handlers for those that arrive.
 */

import { copyOf, utf8 } from '../util/bytes.ts';
import type { Answer, Arrival, Bus, RequestHandler } from '../cluster/bus.ts';
import { METHOD_ANSWERED, METHOD_FAILED } from '../cluster/bus-method.ts';
import { DamagedError } from '../cluster/byte-cursor.ts';
import type { Outgoing } from '../cluster/bus-core.ts';
import { priority } from '../cluster/frame.ts';
import type { Member } from '../cluster/member.ts';
import { monotonicMs, type Env } from '../env/env.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';

/** How long to wait for the answer of another member, in ms. */
const ANSWER_TIMEOUT_MS = 500;

export class MemberCalls {
  private readonly env: Env;
  private readonly bus: Bus;
  private readonly keeper: TopologyKeeper;

  constructor(options: { env: Env; bus: Bus; keeper: TopologyKeeper }) {
    this.env = options.env;
    this.bus = options.bus;
    this.keeper = options.keeper;
  }

  /** Registers a request handler. Each request's epoch is noted, and a malformed request is answered with an error. */
  serve(method: number, handler: RequestHandler): void {
    this.bus.onRequest(method, (arrival: Arrival, answer: Answer) => {
      this.keeper.heard(arrival.from, arrival.message.epoch);
      try {
        handler(arrival, answer);
      } catch (thrown) {
        if (!(thrown instanceof DamagedError)) throw thrown;
        this.env.log.error('malformed request from peer', { from: arrival.from, reason: thrown.message });
        answer(utf8(thrown.message), METHOD_FAILED);
      }
    });
  }

  /** Registers a notice handler. A malformed notice is logged and dropped. */
  hear(method: number, handler: (payload: Uint8Array, from: string) => void): void {
    this.bus.onNotice(method, (arrival) => {
      try {
        handler(arrival.message.payload, arrival.from);
      } catch (thrown) {
        if (!(thrown instanceof DamagedError)) throw thrown;
        this.env.log.error('malformed notice from peer', { from: arrival.from, reason: thrown.message });
      }
    });
  }

  /** Asks all other reachable members, and returns copies of the answers that arrive in time. */
  askAll(method: number, payload: Uint8Array, timeoutMs = this.timeoutMs()): Promise<Uint8Array[]> {
    return this.askEach(this.keeper.topology?.members ?? [], method, payload, timeoutMs);
  }

  /** Like `askAll`, but asks only this node's neighbours (cluster/neighbours.ts). */
  askNeighbours(method: number, payload: Uint8Array, timeoutMs: number): Promise<Uint8Array[]> {
    const neighbours = this.keeper.topology?.members.filter(({ identity }) => this.bus.neighbours.has(identity));
    return this.askEach(neighbours ?? [], method, payload, timeoutMs);
  }

  private async askEach(
    members: readonly Member[],
    method: number,
    payload: Uint8Array,
    timeoutMs: number,
  ): Promise<Uint8Array[]> {
    const others = members.filter(({ id }) => id !== this.keeper.self && this.keeper.isHealthy(id));
    const answers = others.map(
      ({ id }) =>
        new Promise<Uint8Array | undefined>((resolve) => {
          this.ask(
            this.keeper.nameOf(id),
            { method, payload },
            (answer) => resolve(answer === undefined ? undefined : copyOf(answer)),
            timeoutMs,
          );
        }),
    );
    return (await Promise.all(answers)).filter((answer) => answer !== undefined);
  }

  /** Sends a request. `answered` gets undefined on a failure or timeout; the bytes are valid only during the call. */
  ask(
    name: string,
    { method, payload }: { method: number; payload: Uint8Array },
    answered: (answer: Uint8Array | undefined) => void,
    timeoutMs = this.timeoutMs(),
  ): void {
    const deadlineMs = monotonicMs(this.env.clock) + timeoutMs;
    const { epoch } = this.keeper;
    this.request(name, { method, priority: priority.CLIENT, deadlineMs, epoch, payload }, answered);
  }

  /** Sends a request like `ask`, but with the caller's deadline, priority and epoch. */
  request(name: string, outgoing: Outgoing, answered: (answer: Uint8Array | undefined) => void): void {
    this.bus.request(name, outgoing, (outcome) => {
      const isAnswer = outcome.kind === 'answered' && outcome.message.method === METHOD_ANSWERED;
      answered(isAnswer ? outcome.message.payload : undefined);
    });
  }

  tell(name: string, method: number, payload: Uint8Array): void {
    const { epoch } = this.keeper;
    this.bus.notice(name, { method, priority: priority.CLIENT, deadlineMs: Number.POSITIVE_INFINITY, epoch, payload });
  }

  /** The member may make a quorum read, with a no-op write, before it answers. */
  private timeoutMs(): number {
    return ANSWER_TIMEOUT_MS + 4 * this.keeper.remoteRttMs();
  }
}
