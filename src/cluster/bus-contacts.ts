/**
 * What the bus knows about the members, whether or not it is connected to them. A member is in one of three relations
 * to this node:
 *
 * ```
 * kept        a neighbour, or a live member whose release is unknown or expects heartbeats: always connected
 * on demand   any other live member: connected while there is traffic, and presumed healthy in between
 * absent      not a neighbour, and dead, stopped or not yet mentioned by gossip: unhealthy unless it is connected
 * ```
 *
 * Gossip carries only a digest of a member's capabilities. It is resolved with the sets that were seen in handshakes, so
 * a node has to meet only one member of each release.
 */

import { type CapabilitySet, digestOf } from '../schema/capabilities.ts';
import type { NodeName } from './swim-message.ts';

/** The maximum number of different sets of capabilities that are remembered. A cluster has one for each release. */
const MAX_SETS = 64;

/** What gossip says about a member. `digest` is that of its capabilities, or empty if its release gossips none. */
export interface Rumour {
  readonly isGone: boolean;
  readonly digest: string;
}

/** What is remembered of a member's last connection. */
export interface LastMeeting {
  readonly instance: string | undefined;
  readonly capabilities: CapabilitySet | undefined;
  readonly rttMs: number;
}

export class Contact {
  address: string;
  isNeighbour: boolean;
  rumour: Rumour | undefined = undefined;
  /** The capabilities that the rumour stands for, if they are known. */
  gossiped: CapabilitySet | undefined = undefined;
  last: LastMeeting | undefined = undefined;

  constructor(address: string, isNeighbour: boolean) {
    this.address = address;
    this.isNeighbour = isNeighbour;
  }

  get isAlive(): boolean {
    return this.rumour?.isGone === false;
  }

  /** The member's capabilities if it can be presumed healthy without a connection, and otherwise undefined. */
  get presumed(): CapabilitySet | undefined {
    return this.isAlive && this.gossiped?.has('on-demand') === true ? this.gossiped : undefined;
  }

  get isOnDemand(): boolean {
    return !this.isNeighbour && this.presumed !== undefined;
  }

  get isKept(): boolean {
    return this.isNeighbour || (this.isAlive && this.presumed === undefined);
  }
}

export class Contacts {
  readonly all = new Map<NodeName, Contact>();
  /** Until this is set, every member is a neighbour. */
  neighbours: ReadonlySet<NodeName> | undefined = undefined;
  private readonly sets = new Map<string, CapabilitySet>();

  constructor(own: CapabilitySet) {
    this.learn(own);
  }

  /** Adds a member, or changes its address. */
  add(name: NodeName, address: string): Contact {
    const contact = this.all.get(name) ?? new Contact(address, this.neighbours?.has(name) ?? true);
    contact.address = address;
    this.all.set(name, contact);
    return contact;
  }

  setNeighbours(neighbours: ReadonlySet<NodeName>): void {
    this.neighbours = neighbours;
    for (const [name, contact] of this.all) contact.isNeighbour = neighbours.has(name);
  }

  setRumour(contact: Contact, rumour: Rumour): void {
    contact.rumour = rumour;
    contact.gossiped = this.sets.get(rumour.digest);
  }

  /** Remembers a set that a handshake has announced. */
  learn(capabilities: CapabilitySet): void {
    const digest = digestOf(capabilities);
    if (this.sets.has(digest) || this.sets.size >= MAX_SETS) return;
    this.sets.set(digest, capabilities);
    for (const contact of this.all.values()) if (contact.rumour?.digest === digest) contact.gossiped = capabilities;
  }
}
