/** Which members know a part of the protocol that earlier releases lack: those that answer a greeting by its method. */

import type { ClusterView } from './cluster-view.ts';
import type { MemberId } from './member.ts';
import { distinctOwners, type Owners } from './owners.ts';

export class AbleMembers {
  private readonly view: ClusterView;
  /** undefined: no answer. */
  private readonly ask: (to: MemberId) => Promise<Uint8Array | undefined>;
  private readonly able = new Set<string>();
  private readonly greeted = new Set<string>();
  private readonly greetings = new Map<string, Promise<void>>();

  constructor(view: ClusterView, ask: AbleMembers['ask']) {
    this.view = view;
    this.ask = ask;
  }

  knows(member: MemberId): boolean {
    const { view } = this;
    if (member === view.self || this.able.has(view.nameOf(member))) return true;
    void this.greet(member);
    return false;
  }

  /**
   * Tells whether the member knows it, after waiting for the answer to the first greeting on this connection. A member that
   * has left that one unanswered is not waited for again.
   */
  whenKnown(member: MemberId, told: (isAble: boolean) => void): void {
    const name = this.view.nameOf(member);
    const isAble = this.knows(member);
    if (isAble || this.greeted.has(name)) told(isAble);
    else void this.greet(member).then(() => told(this.able.has(name)));
  }

  async allKnow(owners: Owners): Promise<boolean> {
    const all = distinctOwners(owners);
    const unknown = all.filter((id) => !this.knows(id));
    await Promise.all(unknown.filter((id) => this.view.isHealthy(id)).map((id) => this.greet(id)));
    return all.every((id) => this.knows(id));
  }

  /** The connection to this member has ended, or there is one again: it may have come back in another release. `asksNow`: else when it is needed. */
  met(name: string, asksNow: boolean): void {
    this.able.delete(name);
    this.greeted.delete(name);
    const member = this.view.topology?.members.find(({ identity }) => identity === name)?.id;
    if (asksNow && member !== undefined) void this.greet(member);
  }

  private greet(member: MemberId): Promise<void> {
    const name = this.view.nameOf(member);
    let greeting = this.greetings.get(name);
    if (greeting === undefined) {
      greeting = this.ask(member).then((answer) => {
        this.greetings.delete(name);
        this.greeted.add(name);
        if (answer !== undefined) this.able.add(name);
      });
      this.greetings.set(name, greeting);
    }
    return greeting;
  }
}
