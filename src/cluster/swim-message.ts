/** The messages of SWIM, and the events and effects of swim-core.ts. */

/** A node's identity: 40 hexadecimal digits. */
export type NodeName = string;

export type MemberStatus = 'alive' | 'suspect' | 'dead' | 'left';

/** An update about one member, spread by gossip. */
export interface News {
  readonly name: NodeName;
  readonly status: MemberStatus;
  readonly incarnation: number;
  /** The member's bus address, as the source of the update knows it. */
  readonly address: string;
  /** The source of the update: the member itself, or the member that suspects it. */
  readonly from: NodeName;
  /** The member's description of itself, such as its version and topology epoch (membership.ts). */
  readonly about: string;
}

export type SwimMessage =
  | { readonly kind: 'probe'; readonly probe: number; readonly news: readonly News[] }
  | { readonly kind: 'ack'; readonly probe: number; readonly news: readonly News[] }
  /** Asks the receiver to probe `target` on behalf of the sender. */
  | {
      readonly kind: 'probe-for';
      readonly probe: number;
      readonly target: NodeName;
      readonly address: string;
      readonly news: readonly News[];
    }
  /** Reports that an indirect probe got no answer. */
  | { readonly kind: 'nack'; readonly probe: number; readonly news: readonly News[] }
  | { readonly kind: 'gossip'; readonly news: readonly News[] }
  /** Push-pull: the sender's full state. If `reply` is set, the receiver answers with its own. */
  | { readonly kind: 'compare'; readonly reply: boolean; readonly news: readonly News[] };

export type SwimEvent =
  | { readonly kind: 'start'; readonly seeds: readonly string[] }
  /** The addresses of the members. Those that belong to no known member are contacted periodically. */
  | { readonly kind: 'seeds'; readonly seeds: readonly string[] }
  | { readonly kind: 'message'; readonly from: NodeName; readonly address: string; readonly message: SwimMessage }
  | { readonly kind: 'wake' }
  /** This member is connected and answers again. */
  | { readonly kind: 'reached'; readonly name: NodeName }
  /** The bus has lost its connection to this member, or hears nothing on it. */
  | { readonly kind: 'missed'; readonly name: NodeName }
  /** The members to which this node has a permanent connection. */
  | { readonly kind: 'neighbours'; readonly names: ReadonlySet<NodeName> }
  /** A tick of the event loop began this much too late. */
  | { readonly kind: 'loop-delay'; readonly delayMs: number }
  /** This member's description of itself has changed. */
  | { readonly kind: 'about'; readonly about: string }
  | { readonly kind: 'leave' };

export type SwimEffect =
  /** `to` is an address, which two nodes may claim. `name` says which of them is meant. */
  | { readonly kind: 'send'; readonly to: string; readonly name: NodeName | undefined; readonly message: SwimMessage }
  /** The record of a member has changed. */
  | { readonly kind: 'changed'; readonly member: Readonly<Known> };

/** This node's record of a member. */
export interface Known {
  readonly name: NodeName;
  status: MemberStatus;
  incarnation: number;
  address: string;
  about: string;
  /** When the member entered this status. */
  sinceMs: number;
}
