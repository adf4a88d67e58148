/** Decides which keys are linked with other centres, from the policies that this node knows. */

import { bytesOf } from '../../util/bytes.ts';
import { isOnlyAdditive, type Policy } from '../../schema/policy.ts';
import type { Centre } from '../rows/centre.ts';
import {
  type Head,
  hasElements,
  hasLinkedType,
  shownType,
  headFlag,
  isAbsentType,
  isLinkedType,
  rowType,
} from '../rows/head.ts';
import { databaseOfHead, escapedPrefix, hasPrefix, SYSTEM_DATABASE } from '../rows/row-key.ts';
import { readMetaStamp } from '../cells/element-pack.ts';
import { Emitter } from '../../util/emitter.ts';

/**
 * The longest string, field or member of a linked key, in bytes. An element is sent whole, together with the concurrent
 * values of the other centres.
 */
export const MAX_LINKED_BYTES = 4 * 1024 * 1024;

/** The epoch of a standalone node's policies, which have no topology and cannot be outdated. */
export const NO_EPOCH = 0;

export type LinkedConflict = 'crdt' | 'siblings';

interface Prefix {
  readonly plain: Uint8Array;
  /** As it appears in a head key, where zero bytes are escaped. */
  readonly escaped: Uint8Array;
  readonly conflict: LinkedConflict | undefined;
}

export class LinkedKeys {
  policies: readonly Policy[] = [];
  /** Called when `policies` may have changed. */
  readonly onPolicies = new Emitter();
  /** The epoch of the topology that `policies` are from. */
  epoch = NO_EPOCH;
  /** Longest first. Empty unless some policy could link a key. */
  private prefixes: readonly Prefix[] = [];
  private readonly centre: Centre;
  private mayHaveLinks = false;

  constructor(centre: Centre) {
    this.centre = centre;
  }

  /** `mayHaveLinks` says whether the feature `linked` is on. */
  follow(policies: readonly Policy[], epoch: number, mayHaveLinks = true): void {
    this.mayHaveLinks = mayHaveLinks;
    this.epoch = epoch;
    if (policies === this.policies) return;
    this.policies = policies;
    const deciding = policies.filter((policy) => !isOnlyAdditive(policy));
    const prefixes = deciding.map(({ prefix, conflict }): Prefix => ({
      plain: bytesOf(prefix),
      escaped: escapedPrefix(prefix),
      conflict: conflict === 'register' ? undefined : conflict,
    }));
    const mayLink = prefixes.some(({ conflict }) => conflict !== undefined);
    this.prefixes = mayLink ? prefixes.sort((a, b) => b.plain.length - a.plain.length) : [];
    this.onPolicies.emit();
  }

  /** Whether some policy could link a key. */
  get isOn(): boolean {
    return this.prefixes.length > 0;
  }

  /** How the policy of the row head[0, length) merges concurrent writes, or undefined if it does not. */
  conflictOf(head: Uint8Array, length: number): LinkedConflict | undefined {
    if (databaseOfHead(head) === SYSTEM_DATABASE) return undefined;
    for (const { escaped, conflict } of this.prefixes) if (hasPrefix(head, length, escaped)) return conflict;
    return undefined;
  }

  /** Whether the next write stores the row head[0, length) as a linked row. */
  covers(head: Uint8Array, length: number): boolean {
    return this.isOn && this.links(this.conflictOf(head, length));
  }

  /** Like `covers`, for the key bytes[start, end). */
  coversKey(bytes: Uint8Array, start: number, end: number): boolean {
    for (const { plain, conflict } of this.prefixes)
      if (startsWith(bytes, start, end, plain)) return this.links(conflict);
    return false;
  }

  /** A cluster without links keeps siblings in the format that earlier releases read. A standalone node has no other. */
  private links(conflict: LinkedConflict | undefined): boolean {
    if (conflict !== 'siblings') return conflict === 'crdt';
    const { known } = this.centre;
    // Restored policies alone must not start a new stored format. A centre has a record only once the feature is on.
    if (this.epoch === NO_EPOCH) return this.mayHaveLinks || known !== undefined;
    // While the links are not known yet, the commit loads them, and the command then runs again.
    return known === undefined ? this.mayHaveLinks : known.peers.length > 0;
  }

  /** Whether this node has the policies of that epoch, or later ones. If not, it cannot tell that one was removed. */
  knows(epoch: number): boolean {
    return this.epoch === NO_EPOCH || this.epoch >= epoch;
  }
}

/** Whether this is the head of a key in the ordinary format that can be converted to a linked row. */
export function isLinkable(head: Head): boolean {
  const { type } = head;
  if (isAbsentType(type) || isLinkedType(type) || !hasLinkedType(shownType(type))) return false;
  // The meta bytes of a string in pieces begin with its length.
  if (type === rowType.PIECED_STRING)
    return readMetaStamp(head.bytes as Uint8Array, head.valueStart) <= MAX_LINKED_BYTES;
  if (hasElements(type)) return true;
  return ((head.flags & headFlag.APART) === 0 ? head.valueEnd - head.valueStart : head.apartLength) <= MAX_LINKED_BYTES;
}

function startsWith(bytes: Uint8Array, start: number, end: number, prefix: Uint8Array): boolean {
  if (end - start < prefix.length) return false;
  for (let i = 0; i < prefix.length; i++) if (bytes[start + i] !== prefix[i]) return false;
  return true;
}
