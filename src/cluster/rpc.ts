/**
 * The description of a bus method: its number, the types and formats of its request and answer, and who knows it. Each
 * is declared beside its format, and listed by the module that serves it. node/method-table.ts gathers them in one
 * table, and peers.ts sends and serves them.
 */

import type { Release } from '../schema/releases.ts';
import type { Capability } from '../schema/capabilities.ts';
import type { Priority } from './frame.ts';
import type { Codec } from '../util/wire.ts';

interface Described<Request> {
  readonly name: string;
  /** From 1 to 255. A number is never reused. A request and a notice may share one. */
  readonly number: number;
  /** A first byte that tells apart methods with one number. One without a tag gets all other payloads. */
  readonly tag?: number;
  /** The first release that knows the method. An earlier one refuses it, which counts as a missing answer. */
  readonly since: Release;
  /** The method is not sent to a member that is known to lack this capability. */
  readonly needs?: Capability;
  /** Who sends it to whom, and why, for docs/design/messages.md. */
  readonly route: string;
  readonly purpose: string;
  /** The default is that of clients' requests. */
  readonly priority?: Priority;
  readonly request: Codec<Request>;
}

/** A request, which gets an answer. */
export interface Method<Request, Answer> extends Described<Request> {
  readonly kind: 'request';
  readonly answer: Codec<Answer, Request>;
  /** How long the sender waits. The default is 500 ms, and more if the cluster spans data centres. */
  readonly timeoutMs?: number;
}

/** A message without an answer, which may be lost. */
export interface Notice<Request> extends Described<Request> {
  readonly kind: 'notice';
}

export type AnyMethod = Method<unknown, unknown> | Notice<unknown>;

export function method<Request, Answer>(
  described: Omit<Method<Request, Answer>, 'kind' | 'answer'> & { readonly answer: Codec<Answer, NoInfer<Request>> },
): Method<Request, Answer> {
  return { kind: 'request', ...described };
}

export function notice<Request>(described: Described<Request>): Notice<Request> {
  return { kind: 'notice', ...described };
}

/** What a handler returns if it cannot answer. The sender sees a missing answer. */
export class Failed {
  readonly reason: string;

  constructor(reason: string) {
    this.reason = reason;
  }
}

/** For a request that arrives before its module has loaded what it needs. */
export const STARTING = new Failed('this node is still starting');
