/** A named client that pairs its commands with their replies. */

import { leafBytes, show, type Tree } from '../../../redis-compat-tests/harness/tree.ts';
import type { Stage } from '../node/stage.ts';
import { WireClient } from '../node/wire-client.ts';
import { type Command, keysReadBy } from './sessions.ts';

export function itemsOf(tree: Tree | undefined): readonly Tree[] {
  if (tree?.kind === 'map') return tree.entries.flat();
  return tree !== undefined && 'items' in tree ? tree.items : [];
}

export function textOf(tree: Tree | undefined): string {
  return tree === undefined ? '' : leafBytes(tree).toString('latin1');
}

export class Actor {
  /** Each command with its reply, and the pushed messages, since they were last taken. */
  readonly replies: string[] = [];
  readonly invalidated = new Set<string>();
  /** The keys that a client-side cache would hold. */
  readonly cached = new Set<string>();
  onMessage: ((channel: string, message: string) => void) | undefined = undefined;
  readonly wire: WireClient;
  private readonly stage: Stage;
  private readonly unanswered: Command[] = [];
  private queued: Command[] = [];
  private trees: Tree[] = [];

  private constructor(stage: Stage, wire: WireClient) {
    this.stage = stage;
    this.wire = wire;
    wire.onTree = (tree) => this.note(tree);
  }

  static async open(stage: Stage, node: number, name: string, ...first: Command[]): Promise<Actor> {
    const actor = new Actor(stage, await WireClient.open(stage, node));
    await actor.ask([['CLIENT', 'SETNAME', name], ...first]);
    actor.replies.length = 0;
    return actor;
  }

  get isAnswered(): boolean {
    return this.unanswered.length === 0;
  }

  send(commands: readonly Command[]): void {
    this.trees = [];
    for (const command of commands) this.unanswered.push(command);
    if (commands.length > 0) this.wire.send(commands);
  }

  async answered(): Promise<Tree[]> {
    await this.stage.until(() => this.isAnswered, `a reply to ${this.unanswered[0]?.join(' ')}`, 0.2);
    return this.trees;
  }

  ask(commands: readonly Command[]): Promise<Tree[]> {
    this.send(commands);
    return this.answered();
  }

  private note(tree: Tree): void {
    const items = itemsOf(tree);
    const kind = tree.kind === 'push' ? textOf(items[0]) : '';
    if (kind === 'pmessage') this.onMessage?.(textOf(items[2]), textOf(items[3]));
    else if (kind === 'invalidate') this.invalidate(items[1] as Tree);
    else this.noteReply(this.unanswered.shift() ?? [], tree);
  }

  private invalidate(keys: Tree): void {
    for (const key of keys.kind === 'array' ? keys.items.map(textOf) : ['everything']) {
      this.invalidated.add(key);
      this.cached.delete(key);
    }
  }

  private noteReply(command: Command, tree: Tree): void {
    this.trees.push(tree);
    this.replies.push(`${command.join(' ')}: ${show(tree)}`);
    if (show(tree) === '+QUEUED') this.queued.push(command);
    else if (command[0] === 'EXEC') itemsOf(tree).forEach((reply, i) => this.cache(this.queued[i] as Command, reply));
    else this.cache(command, tree);
    if (command[0] === 'MULTI') this.queued = [];
  }

  private cache(command: Command, reply: Tree): void {
    if (reply.kind !== 'error') for (const key of keysReadBy(command)) this.cached.add(key);
  }
}
