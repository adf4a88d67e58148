/** The cluster that a backup is restored into: its members, and the steps that they all take (KV.RESTORE). */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { messageOf } from '../../env/env.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import { type Address, addressIn } from '../address.ts';
import type { Answer, Login } from '../ask-server.ts';
import { fieldIn, progressText, statusIn } from '../cluster/rebalance-text.ts';
import { membersIn } from '../status/node-facts.ts';
import { type BackupList, clockCeilingOf, policiesOf } from './backup-list.ts';
import { type ConnectionParts, NodeError, NodeConnection } from './node-connection.ts';
import { type NodeContents, untilReady, type WaitParts, whyNotEmpty } from './target-readiness.ts';

export type TargetParts = ConnectionParts & WaitParts;

/** A reply to KV.RESTORE STATUS. The arrays have a 1 for each slot that is meant. */
export interface NodeStatus extends NodeContents {
  readonly connection: NodeConnection;
  readonly ballot: Version;
  readonly loaded: Uint8Array;
  /** The prefixes of the cluster's policies, in Latin-1. Undefined if the node's release cannot restore exactly. */
  readonly policies: readonly string[] | undefined;
}

export function isLoading({ state }: NodeStatus): boolean {
  return state === 'loading';
}

/** The methods reject with an error for the operator. */
export class RestoreTarget {
  readonly connections: readonly NodeConnection[];
  private readonly parts: TargetParts;

  /** The first of these addresses that answers names the members. */
  static async at(addresses: readonly Address[], login: Login, parts: TargetParts): Promise<RestoreTarget> {
    const silent: string[] = [];
    for (const address of addresses) {
      const first = new NodeConnection(parts, address, login);
      try {
        const members = membersIn(await first.call('KV.MEMBERS'), login.tls !== undefined);
        if (members.length === 0) throw new NodeError(formatHostPort(address), NOT_A_MEMBER, true);
        return new RestoreTarget(
          members.map((member) => new NodeConnection(parts, addressIn(member.address), login)),
          parts,
        );
      } catch (error) {
        if (error instanceof NodeError && error.isAnswer) throw explained(error, first);
        silent.push(messageOf(error));
      } finally {
        first.close();
      }
    }
    throw new Error(silent.join('\n'));
  }

  private constructor(connections: readonly NodeConnection[], parts: TargetParts) {
    this.connections = connections;
    this.parts = parts;
  }

  statuses(): Promise<NodeStatus[]> {
    return Promise.all(
      this.connections.map(async (connection) => {
        const reply = await connection.call('KV.RESTORE', 'STATUS').catch((error: unknown) => {
          throw explained(error, connection);
        });
        const [stamp = 0, actor = 0] = numbersIn(fieldIn(reply, 'ballot'));
        const [state, backup] = [String(fieldIn(reply, 'state')), String(fieldIn(reply, 'backup'))];
        const [slots, loaded] = [slotsIn(fieldIn(reply, 'slots')), slotsIn(fieldIn(reply, 'loaded'))];
        return {
          connection,
          state,
          backup,
          ballot: { stamp, actor },
          keys: Number(fieldIn(reply, 'keys')),
          slots,
          loaded,
          policies: prefixesIn(fieldIn(reply, 'policies')),
        };
      }),
    );
  }

  /** Makes all nodes begin, or none. It waits for the end of rebalancing, so that each node gets only its own share. */
  async begin(name: string, list: BackupList): Promise<void> {
    await untilReady(
      async () =>
        whyNotEmpty(await this.statuses(), name) ?? (await this.whyUnbalanced()) ?? this.tryToBegin(name, list),
      this.parts,
    );
  }

  /** Makes a node begin that an interrupted `begin` has not reached. */
  async beginAt(connection: NodeConnection, name: string, list: BackupList): Promise<void> {
    await connection.callDisk('KV.RESTORE', 'BEGIN', name, String(clockCeilingOf(list)));
  }

  /** One node after another, because the first changes the topology for all. */
  async setUp(connections: readonly NodeConnection[], name: string, list: BackupList, isExact: boolean): Promise<void> {
    const policies = JSON.stringify(policiesOf(list));
    const features = new Set(list.nodes.flatMap((node) => node.features ?? []));
    for (const connection of connections)
      await connection.callDiskList([
        'KV.RESTORE',
        'SETUP',
        name,
        policies,
        ...(isExact ? ['EXACT'] : []),
        ...features,
      ]);
  }

  /** Asks all nodes at once, since none can finish without a majority. */
  async finish(connections: readonly NodeConnection[], name: string): Promise<void> {
    await Promise.all(
      connections.map((connection) =>
        connection.readDisk('KV.RESTORE', 'FINISH', name).catch((error: unknown) => {
          // The node has closed the connection, because the restored users do not include this tool's.
          if (!(error instanceof NodeError && /: (?:NOAUTH|WRONGPASS|NOPERM)/.test(error.message))) throw error;
        }),
      ),
    );
  }

  /** Reaches as many nodes as possible, and then rejects if any has failed. */
  async cancel(): Promise<void> {
    const failures = await failuresOf(
      this.connections.map((connection) => connection.callDisk('KV.RESTORE', 'CANCEL')),
    );
    if (failures.length > 0) throw new Error(`not every node has cancelled:\n${failures.map(messageOf).join('\n')}`);
  }

  close(): void {
    for (const connection of this.connections) connection.close();
  }

  private async whyUnbalanced(): Promise<string | undefined> {
    const status = statusIn(await (this.connections[0] as NodeConnection).call('KV.REBALANCE', 'STATUS'));
    if (status.state === 'idle' || (status.state === 'paused' && status.slotsLeft === 0)) return undefined;
    const reason = `it is rebalancing (${progressText(status)})`;
    if (status.state === 'paused') throw new Error(`the cluster is not ready: ${reason}`);
    return reason;
  }

  /** Returns the reason if a node is not ready yet. */
  private async tryToBegin(name: string, list: BackupList): Promise<string | undefined> {
    const failures = await failuresOf(this.connections.map((connection) => this.beginAt(connection, name, list)));
    if (failures.length === 0) return undefined;
    await this.cancel();
    const final = failures.find((error) => !messageOf(error).includes(': TRYAGAIN '));
    if (final !== undefined) throw final;
    return messageOf(failures[0]).replace('TRYAGAIN ', '');
  }
}

const NOT_A_MEMBER = 'it is not a member of a cluster; to restore a standalone server, use --dir';

function explained(error: unknown, { address }: NodeConnection): unknown {
  if (!(error instanceof NodeError)) return error;
  if (!error.isAnswer) return new Error(`${error.message}; a restore needs every member`, { cause: error });
  if (/unknown command/i.test(error.message)) {
    return new NodeError(address, 'its release cannot restore into a running cluster: upgrade it, or use --dir', true);
  }
  return /not in a cluster/.test(error.message) ? new NodeError(address, NOT_A_MEMBER, true) : error;
}

async function failuresOf(calls: readonly Promise<unknown>[]): Promise<unknown[]> {
  return (await Promise.allSettled(calls)).flatMap((each) =>
    each.status === 'rejected' ? [each.reason as unknown] : [],
  );
}

function numbersIn(reply: Answer): number[] {
  return Array.isArray(reply) ? reply.map(Number) : [];
}

function prefixesIn(reply: Answer): string[] | undefined {
  return Array.isArray(reply) ? reply.map((hex) => Buffer.from(String(hex), 'hex').toString('latin1')) : undefined;
}

function slotsIn(reply: Answer): Uint8Array {
  const slots = new Uint8Array(SLOT_COUNT);
  const bounds = numbersIn(reply);
  for (let i = 0; i < bounds.length; i += 2) slots.fill(1, bounds[i], bounds[i + 1]);
  return slots;
}
