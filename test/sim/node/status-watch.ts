/**
 * Checks that `kvorum status` explains an outage: once a node has answered a client only with errors for ten seconds, the
 * command must report a problem, and its problems must name each mistake that has been in force for as long.
 */

import { askCluster } from '../../../src/tools/status/ask-cluster.ts';
import { findingsOf } from '../../../src/tools/status/findings.ts';
import type { Life } from '../event-loop.ts';
import { askOnce } from './ask-once.ts';
import type { Machine } from './machine.ts';
import type { Host } from './network.ts';
import { CLIENT_PORT } from './setting.ts';
import type { TroubleWorld } from './trouble.ts';

export const OUTAGE_MS = 10_000;

const PROBE_MS = 1_000;
const ANSWER_MS = 3_000;

/** The command asks each member, but a node hears by gossip that another has room again, and refuses writes until then. */
const GOSSIP_MS = 1_000;

/** What `kvorum status` must say about a machine, whose address takes the place of `@`. */
const CAUSES = {
  'full disk': '@ refuses writes: its disk is full',
  'wrong clock': '(?:the clock of @ is|@ refuses clients: its clock|ahead of that of @)',
  'missing volume': '(?:@ was restarted without its data|@ serves no keys|not a member, runs at @)',
} as const;

/** A node may free enough space by itself to accept writes again. Its disk must then be named in these words. */
const FREED_SOME = 'the disk of @ is nearly full';

interface Mistake {
  readonly cause: keyof typeof CAUSES;
  readonly machine: Machine;
  readonly sinceUs: number;
}

export class StatusWatch {
  /** How often an outage was long enough to be judged. */
  checks = 0;
  private readonly world: TroubleWorld & { violation(what: string): void };
  private readonly host: Host;
  private readonly life: Life;
  private readonly mistakes = new Set<Mistake>();
  private mendedUs = Number.NEGATIVE_INFINITY;

  constructor(world: StatusWatch['world']) {
    this.world = world;
    this.host = world.network.addHost('watcher', false);
    this.life = world.loop.life();
  }

  start(): void {
    for (const machine of this.world.machines) void this.watch(machine);
  }

  /** Records a mistake. Returns a function to call when it is mended. */
  note(cause: Mistake['cause'], machine: Machine): () => void {
    const mistake = { cause, machine, sinceUs: this.world.loop.nowUs };
    this.mistakes.add(mistake);
    return () => {
      this.mistakes.delete(mistake);
      this.mendedUs = this.world.loop.nowUs;
    };
  }

  private async watch(machine: Machine): Promise<void> {
    const { world } = this;
    for (let servedUs = world.loop.nowUs; world.isOpen(); await this.sleep(PROBE_MS)) {
      if (!(await this.isRefused(machine))) servedUs = world.loop.nowUs;
      else if (world.loop.nowUs - servedUs >= OUTAGE_MS * 1000) {
        await this.check(machine);
        servedUs = world.loop.nowUs;
      }
    }
  }

  /** The write changes nothing, so that no workload finds a key of the watcher's. */
  private async isRefused({ name }: Machine): Promise<boolean> {
    const { host, life } = this;
    const request = { target: name, commands: [['SET', 'watched', '', 'XX']], timeoutMs: ANSWER_MS };
    return (await askOnce({ network: this.world.network, host, life }, request))?.startsWith('-') === true;
  }

  private async check(machine: Machine): Promise<void> {
    const { world, life } = this;
    const { loop } = world;
    const old = [...this.mistakes].filter(({ sinceUs }) => loop.nowUs - sinceUs >= 0.8 * OUTAGE_MS * 1000);
    const parts = { network: world.network.of(this.host, life), timers: life, clock: loop.clock };
    const login = { user: '', password: '' };
    const askedUs = loop.nowUs;
    const hadRoom = new Set(world.machines.filter(hasRoom));
    const facts = await askCluster(parts, { host: machine.name, port: CLIENT_PORT }, login).catch(() => undefined);
    // The command exits with 1 if the node does not answer. The outage may also have ended meanwhile.
    if (facts === undefined || !(await this.isRefused(machine)) || !world.isOpen()) return;
    if (this.mistakes.size === 0 && this.mendedUs > askedUs - GOSSIP_MS * 1000) return;
    this.checks++;
    const problems = findingsOf(facts, loop.clock.wallMs()).flatMap(({ isProblem, what }) => (isProblem ? [what] : []));
    const text = problems.join('; ');
    world.note(`kvorum status ${machine.name}: ${text}`);
    if (problems.length === 0) world.violation(`${machine.name} has failed for ten seconds, and its status is fine`);
    for (const mistake of old.filter((each) => this.mistakes.has(each))) {
      const address = `${mistake.machine.name}:${CLIENT_PORT}`;
      const hasFreed = mistake.cause === 'full disk' && (hadRoom.has(mistake.machine) || hasRoom(mistake.machine));
      const words = CAUSES[mistake.cause] + (hasFreed ? `|${FREED_SOME}` : '');
      if (!new RegExp(words.replaceAll('@', address)).test(text))
        world.violation(`the status at ${machine.name} does not name the ${mistake.cause} of ${address}: ${text}`);
    }
  }

  private sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.life.after(ms, resolve));
  }
}

function hasRoom({ node }: Machine): boolean {
  return node?.storage.engine.isFull === false;
}
