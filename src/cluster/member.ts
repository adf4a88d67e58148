/** A member of the cluster as the topology document knows it. */

/** A member's number in the topology: a u32 that is never reused. */
export type MemberId = number;

export interface Member {
  readonly id: MemberId;
  /** The node's identity, 40 hexadecimal digits; it survives restarts, but not the loss of the disk. */
  readonly identity: string;
  /** The host at which clients and other nodes reach the member. */
  readonly host: string;
  readonly port: number;
  readonly busPort: number;
  /** The member's share of the data relative to the others. With 0 it is being drained, or only votes. */
  readonly weight: number;
  /** A group of machines that may fail together. Names are local to a data centre. */
  readonly rack: string;
  readonly dataCentre: string;
  /** For a shard other than the first of its machine, the identity of that first one (machines.ts). Needs `machines`. */
  readonly machine?: string;
}
