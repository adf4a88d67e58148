/**
 * Sends and serves bus methods (rpc.ts). This is the one place that encodes and decodes them, checks capabilities,
 * passes on epochs, and deals with malformed messages. A node can ask itself like any member, even without a cluster.
 */

import { assert, AssertionError, must } from '../util/assert.ts';
import { copyOf, utf8 } from '../util/bytes.ts';
import { type Env, monotonicMs } from '../env/env.ts';
import type { Answer, Bus, NoticeHandler, RequestHandler } from './bus.ts';
import { METHOD_ANSWERED, METHOD_FAILED } from './bus-method.ts';
import { ByteWriter, DamagedError } from '../util/byte-cursor.ts';
import type { ClusterView } from './cluster-view.ts';
import { priority } from './frame.ts';
import { type AnyMethod, Failed, type Method, type Notice } from './rpc.ts';
import { LateWaits } from './late-waits.ts';
import type { MemberId } from './member.ts';
import type { NodeName } from './swim-message.ts';

const ANSWER_TIMEOUT_MS = 500;

/** The member may make a quorum read, with a no-op write, before it answers. */
const ANSWER_ROUND_TRIPS = 4;

/** A member's number, or its identity. */
export type Peer = MemberId | NodeName;

export interface CallOptions {
  /** The topology epoch in which the request was planned. The default is the current one. */
  readonly epoch?: number;
  readonly timeoutMs?: number;
  /** Stops waiting as soon as the member is late (peer-delays.ts). The request is sent even if it is late already. */
  readonly untilLate?: boolean;
}

/** What a handler knows about a request besides its content. */
export interface Origin {
  readonly from: NodeName;
  readonly epoch: number;
  /** How much longer the sender waits. */
  readonly timeLeftMs: number;
}

export type Handler<Request, Reply> = (request: Request, origin: Origin) => Reply | Failed | Promise<Reply | Failed>;

export interface PeersOptions {
  readonly env: Pick<Env, 'clock' | 'log'>;
  readonly identity: NodeName;
  /** Undefined if no cluster is configured. */
  readonly cluster:
    | {
        readonly bus: Pick<Bus, 'request' | 'notice' | 'onRequest' | 'onNotice' | 'capabilitiesOf'>;
        readonly view: Pick<
          ClusterView,
          'topology' | 'self' | 'nameOf' | 'isHealthy' | 'remoteRttMs' | 'isLate' | 'onLateness'
        >;
        /** Called with the epoch of each request, so that this node fetches a newer topology. */
        heard(from: NodeName, epoch: number): void;
      }
    | undefined;
}

type Receiver = (payload: Uint8Array, origin: Origin, answer: Answer) => void;

export class Peers {
  /** This node's identity, under which it can ask itself. */
  readonly self: NodeName;
  /** The methods that have a handler. */
  readonly served = new Set<AnyMethod>();
  private readonly env: PeersOptions['env'];
  private readonly cluster: PeersOptions['cluster'];
  /** By number, and then by tag. */
  private readonly receivers = new Map<number, Map<number | undefined, Receiver>>();
  /** The calls in flight that have `untilLate`. */
  private readonly impatient: LateWaits | undefined;

  constructor({ env, identity, cluster }: PeersOptions) {
    this.self = identity;
    this.env = env;
    this.cluster = cluster;
    this.impatient = cluster && new LateWaits(cluster.view);
  }

  // --- sending -----------------------------------------------------------------------------------------------------

  /**
   * Asks a member, which may be this node. Resolves to undefined if it fails, is too slow, or does not know the method.
   */
  ask<Q, A>(to: Peer, method: Method<Q, A>, request: NoInfer<Q>, options: CallOptions = {}): Promise<A | undefined> {
    return new Promise((resolve) => this.call(to, method, request, options, resolve));
  }

  /** Asks all other reachable members, and resolves to the answers that arrive in time. */
  askOthers<Q, A>(method: Method<Q, A>, request: NoInfer<Q>, options: CallOptions = {}): Promise<A[]> {
    return this.askEach(this.others(), method, request, options);
  }

  /** Asks all other reachable members for something that any may have, and resolves to the first answer that is not empty. */
  findAtOthers<Q, A extends ArrayLike<unknown>>(method: Method<Q, A>, request: NoInfer<Q>): Promise<A | undefined> {
    return new Promise((resolve) => {
      const asked = this.others().map(async (to) => {
        const answer = await this.ask(to, method, request);
        if (answer !== undefined && answer.length > 0) resolve(answer);
      });
      void Promise.all(asked).then(() => resolve(undefined));
    });
  }

  /** Like `askOthers`, but includes this node. */
  askAll<Q, A>(method: Method<Q, A>, request: NoInfer<Q>): Promise<A[]> {
    return this.askEach([this.self, ...this.others()], method, request);
  }

  async askEach<Q, A>(
    members: readonly Peer[],
    method: Method<Q, A>,
    request: NoInfer<Q>,
    options: CallOptions = {},
  ): Promise<A[]> {
    const payload = payloadOf(method, request);
    const answers = await Promise.all(
      members.map(
        (to) => new Promise<A | undefined>((done) => this.send(to, method, { request, payload }, options, done)),
      ),
    );
    return answers.filter((answer) => answer !== undefined);
  }

  /** The other members that are reachable now. */
  others(): NodeName[] {
    const view = this.cluster?.view;
    const members = view?.topology?.members.filter(({ id }) => id !== view.self && view.isHealthy(id));
    return members?.map(({ identity }) => identity) ?? [];
  }

  /**
   * Like `ask`, for a caller that must see the answer before the member's next message. Calls `answered` once, and
   * before returning if the member is unreachable.
   */
  call<Q, A>(
    to: Peer,
    method: Method<Q, A>,
    request: NoInfer<Q>,
    options: CallOptions,
    answered: (answer: A | undefined) => void,
  ): void {
    this.send(to, method, { request, payload: payloadOf(method, request) }, options, answered);
  }

  /** Sends a notice to another member. */
  tell<Q>(to: Peer, notice: Notice<Q>, request: NoInfer<Q>): void {
    const name = this.nameOf(to);
    if (this.lacks(name, notice)) return;
    this.cluster?.bus.notice(name, {
      method: notice.number,
      priority: notice.priority ?? priority.CLIENT,
      deadlineMs: Number.POSITIVE_INFINITY,
      epoch: this.epoch,
      payload: notice.request.encode(request),
    });
  }

  private send<Q, A>(
    to: Peer,
    method: Method<Q, A>,
    { request, payload }: { readonly request: Q; readonly payload: Uint8Array },
    { epoch = this.epoch, timeoutMs = method.timeoutMs ?? this.defaultTimeoutMs(), untilLate = false }: CallOptions,
    answered: (answer: A | undefined) => void,
  ): void {
    const name = this.nameOf(to);
    // The answer is copied, because the bus reuses its buffer.
    const decoded = (bytes: Uint8Array, status = METHOD_ANSWERED): A | undefined =>
      status === METHOD_ANSWERED
        ? this.guarded(method, name, () => method.answer.decode(copyOf(bytes), request))
        : undefined;
    if (name === this.self) {
      this.receive(method.number, payload, { from: name, epoch, timeLeftMs: timeoutMs }, (bytes, status) => {
        void Promise.resolve(decoded(bytes, status)).then(answered);
      });
    } else if (this.cluster === undefined || this.lacks(name, method)) answered(undefined);
    else {
      const deadlineMs = monotonicMs(this.env.clock) + timeoutMs;
      const outgoing = {
        method: method.number,
        priority: method.priority ?? priority.CLIENT,
        deadlineMs,
        epoch,
        payload,
      };
      const end = untilLate ? this.endWhenLate(name, answered) : answered;
      this.cluster.bus.request(name, outgoing, (outcome) => {
        end(outcome.kind === 'answered' ? decoded(outcome.message.payload, outcome.message.method) : undefined);
      });
    }
  }

  /** Calls `answered` once: through the returned function, or without an answer when the member is late. */
  private endWhenLate<A>(name: NodeName, answered: (answer: A | undefined) => void): typeof answered {
    const view = this.cluster?.view;
    const member = view?.topology?.members.find(({ identity }) => identity === name)?.id;
    if (this.impatient === undefined || member === undefined) return answered;
    const end = this.impatient.until<A | undefined>(member, undefined, answered);
    if (view?.isLate(member) === true) end(undefined);
    return end;
  }

  private get epoch(): number {
    return this.cluster?.view.topology?.epoch ?? 0;
  }

  private nameOf(peer: Peer): NodeName {
    return typeof peer === 'string' ? peer : must(this.cluster, 'only members have numbers').view.nameOf(peer);
  }

  private lacks(name: NodeName, { needs }: AnyMethod): boolean {
    return needs !== undefined && this.cluster?.bus.capabilitiesOf(name)?.has(needs) === false;
  }

  private defaultTimeoutMs(): number {
    return ANSWER_TIMEOUT_MS + ANSWER_ROUND_TRIPS * (this.cluster?.view.remoteRttMs() ?? 0);
  }

  // --- serving -----------------------------------------------------------------------------------------------------

  /** Registers the handler of a request. An error that it throws fails the request, unless the error is a bug. */
  serve<Q, A>(method: Method<Q, A>, handler: Handler<Q, NoInfer<A>>): void {
    this.receiversOf(method).set(method.tag, (payload, origin, answer) => {
      const fail = (error: unknown): void => answer(utf8(this.reasonOf(error, method, origin.from)), METHOD_FAILED);
      try {
        const request = method.request.decode(method.tag === undefined ? payload : payload.subarray(1));
        const send = (reply: A | Failed): void => {
          if (reply instanceof Failed) answer(utf8(reply.reason), METHOD_FAILED);
          else answer(method.answer.encode(reply, request));
        };
        const reply = handler(request, origin);
        if (reply instanceof Promise) reply.then(send, fail);
        else send(reply);
      } catch (error) {
        fail(error);
      }
    });
  }

  /** Registers the handler of a notice. */
  hear<Q>(notice: Notice<Q>, handler: (request: Q, from: NodeName) => void): void {
    this.hearBytes(notice, ({ message, from }) => handler(notice.request.decode(message.payload), from));
  }

  /**
   * Registers a handler that reads the payload in place and answers through a callback, which may be in the frame that
   * is being written. It is for the data path, and for the protocols that run before a node is a member.
   */
  serveBytes(method: Method<unknown, unknown>, handler: RequestHandler): void {
    const { cluster } = this;
    this.noteServed(method);
    cluster?.bus.onRequest(method.number, (arrival, answer) => {
      cluster.heard(arrival.from, arrival.message.epoch);
      try {
        handler(arrival, answer);
      } catch (error) {
        // Any other error may have come after a write, which a failure would deny.
        if (!(error instanceof DamagedError)) throw error;
        answer(utf8(this.reasonOf(error, method, arrival.from)), METHOD_FAILED);
      }
    });
  }

  hearBytes(notice: Notice<unknown>, handler: NoticeHandler): void {
    assert(notice.tag === undefined, 'a notice has no tag');
    this.noteServed(notice);
    this.cluster?.bus.onNotice(notice.number, (arrival) => this.guarded(notice, arrival.from, () => handler(arrival)));
  }

  private receiversOf(method: AnyMethod): Map<number | undefined, Receiver> {
    const { cluster } = this;
    const { number } = method;
    this.noteServed(method);
    let byTag = this.receivers.get(number);
    if (byTag !== undefined) return byTag;
    this.receivers.set(number, (byTag = new Map<number | undefined, Receiver>()));
    cluster?.bus.onRequest(number, ({ from, message: { payload, epoch, timeLeftMs } }, answer) => {
      cluster.heard(from, epoch);
      this.receive(number, payload, { from, epoch, timeLeftMs }, answer);
    });
    return byTag;
  }

  private noteServed(method: AnyMethod): void {
    assert(!this.served.has(method), `${method.name} has only one handler`);
    this.served.add(method);
  }

  private receive(number: number, payload: Uint8Array, origin: Origin, answer: Answer): void {
    const byTag = this.receivers.get(number);
    const receiver = byTag?.get(payload[0]) ?? byTag?.get(undefined);
    if (receiver === undefined) answer(utf8(`this node knows no such request of method ${number}`), METHOD_FAILED);
    else receiver(payload, origin, answer);
  }

  /** Returns undefined if `read` finds the message malformed. */
  private guarded<T>(method: AnyMethod, from: NodeName, read: () => T): T | undefined {
    try {
      return read();
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      this.logMalformed(error, method, from);
      return undefined;
    }
  }

  /** Returns what the sender is told of an error. Rethrows a bug, after which the node must not go on. */
  private reasonOf(error: unknown, method: AnyMethod, from: NodeName): string {
    const isBug = [AssertionError, TypeError, RangeError, ReferenceError].some((kind) => error instanceof kind);
    if (isBug || !(error instanceof Error)) throw error;
    if (error instanceof DamagedError) this.logMalformed(error, method, from);
    return error.message;
  }

  private logMalformed({ message }: DamagedError, { name }: AnyMethod, from: NodeName): void {
    this.env.log.error('malformed message from peer', { method: name, from, reason: message });
  }
}

function payloadOf<Q>({ tag, request: codec }: Method<Q, unknown>, request: Q): Uint8Array {
  const payload = codec.encode(request);
  return tag === undefined ? payload : new ByteWriter().u8(tag).raw(payload).finish();
}
