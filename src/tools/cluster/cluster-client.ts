/** Sends the commands of `kvorum cluster` to any member that answers, so that the tool outlasts the loss of a node. */

import { retryMs } from '../../background/retry.ts';
import { messageOf, monotonicMs, sleep } from '../../env/env.ts';
import { RemoteError } from '../../migration/remote-server.ts';
import { addressIn } from '../address.ts';
import { type Answer, inTime, type Login, ServerClient } from '../ask-server.ts';
import type { AskParts } from '../status/ask-cluster.ts';
import { fieldsIn, numberIn, mapsIn, type Member, membersIn } from '../status/node-facts.ts';

const CONNECT_TIMEOUT_MS = 3_000;

/** Longer than CLUSTER FORGET and CLUSTER MEET take before they give up by themselves. */
const ANSWER_TIMEOUT_MS = 30_000;

/** How long a command is repeated while no member answers it, or all reply TRYAGAIN. */
const PATIENCE_MS = 60_000;

/** An entry of KV.MEMBERS. */
export interface ClusterMember {
  readonly id: string;
  readonly address: string;
  /** The address at which this tool reaches this very member. */
  readonly contact: string;
  /** The id of the first member on its machine, and the address at which this tool reaches that machine. */
  readonly machine: string;
  readonly machineContact: string;
  /** The number of members on its machine. */
  readonly shards: number;
  readonly busAddress: string;
  readonly weight: number;
  readonly rack: string;
  readonly dataCentre: string;
  readonly isSelf: boolean;
}

/** An entry of KV.REBALANCE REPLACED. */
export interface ReplacedMember {
  readonly id: string;
  readonly address: string;
  readonly weight: number;
  /** The id of the node that has taken its address, or '' if there is none. */
  readonly successor: string;
  readonly ageSeconds: number;
  readonly isConfirmed: boolean;
}

/** The keys with acknowledged writes that only one node has, and whether that node still takes such writes. */
export interface Undelivered {
  readonly keys: number;
  readonly takesMore: boolean;
}

export class ClusterClient {
  private readonly parts: AskParts;
  private readonly login: Login;
  /** The members to ask. The first one is asked until it fails. */
  contacts: readonly string[] = [];

  constructor(parts: AskParts, login: Login) {
    this.parts = parts;
    this.login = login;
  }

  /** Returns the members that the node at this address knows. Rejects with an error that names the address. */
  async membersAt(address: string): Promise<ClusterMember[]> {
    const reply = await this.callAt(address, ['KV.MEMBERS']).catch((error: unknown) => {
      throw new Error(`${address}: ${messageOf(error)}`, { cause: error });
    });
    const members = membersIn(reply, this.login.tls !== undefined);
    return mapsIn(reply).map((fields, i) => {
      const member = members[i] as Member;
      const text = (name: string): string => fields.get(name) ?? '';
      return {
        id: text('id'),
        address: text('address'),
        contact: member.address,
        machine: text('machine') || member.id,
        machineContact: (member.machine ?? member).address,
        shards: Number(text('shards')) || 1,
        busAddress: text('bus-address'),
        weight: Number(text('weight')),
        rack: text('rack'),
        dataCentre: text('data-centre'),
        isSelf: text('self') === '1',
      };
    });
  }

  /** Returns the members that the cluster has replaced by itself, oldest first, as far as this node can tell. */
  async replacedAt(address: string): Promise<ReplacedMember[]> {
    const reply = await this.callAt(address, ['KV.REBALANCE', 'REPLACED']).catch((error: unknown) => {
      // Removing a node must stay possible while some slots lack a majority.
      if (isTooNew(error) || (error instanceof RemoteError && error.message.startsWith('NOQUORUM'))) return [];
      throw error;
    });
    return mapsIn(reply).map((fields) => ({
      id: fields.get('id') ?? '',
      address: fields.get('address') ?? '',
      weight: numberIn(fields, 'weight'),
      successor: fields.get('successor') ?? '',
      ageSeconds: numberIn(fields, 'age-seconds'),
      isConfirmed: fields.get('confirmed') === '1',
    }));
  }

  /**
   * Tells the member with this id that it is about to be removed. Returns undefined if it does not answer at the address.
   * Rejects if it replies with an error.
   */
  async prepareRemoval(id: string, address: string): Promise<Undelivered | undefined> {
    try {
      // A new node may have taken over the address.
      if (String(await this.callAt(address, ['CLUSTER', 'MYID'])) !== id) return undefined;
      const keys = await this.callAt(address, ['KV.REBALANCE', 'LEAVE']).catch((error: unknown) => {
        if (isTooNew(error)) return undefined;
        throw error;
      });
      if (keys !== undefined) return { keys: Number(keys), takesMore: false };
      return {
        keys: numberIn(fieldsIn(await this.callAt(address, ['INFO'])), 'pending_sibling_keys'),
        takesMore: true,
      };
    } catch (error) {
      if (error instanceof RemoteError) throw new Error(`${address}: ${error.message}`, { cause: error });
      return undefined;
    }
  }

  /**
   * Returns how far the archive is behind the WAL of the member with this id: 0 if it has no archive, or this user may
   * not ask. Returns undefined if the member does not answer at the address.
   */
  async archiveLagMs(id: string, address: string): Promise<number | undefined> {
    try {
      if (String(await this.callAt(address, ['CLUSTER', 'MYID'])) !== id) return undefined;
      return 1000 * numberIn(fieldsIn(await this.callAt(address, ['INFO', 'archive'])), 'archive_node_lag_seconds');
    } catch (error) {
      return error instanceof RemoteError ? 0 : undefined;
    }
  }

  /** Requires: the command may be repeated. Rejects with a `RemoteError` if a member refuses it. */
  async call(words: readonly string[]): Promise<Answer> {
    const { clock, timers } = this.parts;
    const deadlineMs = monotonicMs(clock) + PATIENCE_MS;
    for (;;) {
      const [contact = '', ...others] = this.contacts;
      try {
        return await this.callAt(contact, words);
      } catch (error) {
        const isRefused = error instanceof RemoteError && !/^(?:TRYAGAIN|LOADING)/.test(error.message);
        if (isRefused || monotonicMs(clock) > deadlineMs) throw error;
      }
      this.contacts = [...others, contact];
      await sleep(timers, retryMs.DELIVERY);
    }
  }

  private async callAt(address: string, words: readonly string[]): Promise<Answer> {
    const { network, timers } = this.parts;
    const at = { ...addressIn(address), connectMs: CONNECT_TIMEOUT_MS, tls: this.login.tls };
    const server = await ServerClient.connect(network, at);
    try {
      return await inTime(timers, ANSWER_TIMEOUT_MS, async () => {
        await server.login(this.login);
        return await server.callList(words);
      });
    } finally {
      server.close();
    }
  }
}

/** Whether the node lacks the subcommand, or the user was set up for an earlier release and is allowed only those of that. */
function isTooNew(error: unknown): boolean {
  return error instanceof RemoteError && /^(?:ERR unknown (?:sub)?command|NOPERM)/.test(error.message);
}
