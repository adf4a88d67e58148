/** One seed: the archiver, pruning and restores on a faulty store, while members come and go. claims.ts judges it. */

import assert from 'node:assert/strict';
import { messageOf } from '../../../src/env/env.ts';
import { runArchiver } from '../../../src/tools/archive/run-archive.ts';
import { restoreCluster, showBackups } from '../../../src/tools/backup/run-cluster-backup.ts';
import { runCluster } from '../../../src/tools/cluster/run-cluster.ts';
import { must } from '../../../src/util/assert.ts';
import { clusterOf } from '../node/backups.ts';
import type { Machine } from '../node/machine.ts';
import { CLIENT_PORT } from '../node/setting.ts';
import { areReady } from '../node/sim-cluster.ts';
import { ADMINISTERING } from '../node/talker.ts';
import { Prng } from '../prng.ts';
import { Bank, TARGET, type Tool } from './bank.ts';
import { Claims, type Reading } from './claims.ts';
import { FaultyBucket } from './faulty-bucket.ts';

const STEPS = 12;

/** Long enough for a check, a new base, and one retry of each. */
const HEALING_MS = 30_000;

export function settingOf(seed: number) {
  const random = new Prng(seed).split('setting');
  return {
    ...random.pick([
      { nodes: 1, replicas: 1 },
      { nodes: 2, replicas: 1 },
      { nodes: 3, replicas: 3 },
    ]),
    keepMs: random.pick([undefined, 5_000]),
    isEncrypted: random.chance(0.5),
    losesFiles: random.chance(0.6),
    link: { delayMs: random.pick([2, 30, 120]), lossChance: random.pick([0.01, 0.08]), giveUpChance: 0.2 },
  };
}

export class ArchiveScene {
  readonly bank: Bank;
  readonly counts = { restores: 0, losses: 0, removals: 0, changes: 0 };
  private readonly setting: ReturnType<typeof settingOf>;
  private readonly random: Prng;
  private readonly bucket: FaultyBucket;
  private readonly readings: Reading[] = [];
  private archiver: { readonly tool: Tool<void>; readonly signal: { aborted: boolean } } | undefined = undefined;

  constructor(seed: number) {
    this.setting = settingOf(seed);
    this.bank = new Bank(seed, this.setting);
    this.random = this.bank.random.split('operator');
    this.bucket = new FaultyBucket(this.bank.loop, this.random.split('bucket'));
    if (this.setting.isEncrypted) this.bank.encryptionKey = this.random.bytes(32);
  }

  /** Rejects if an invariant is broken. */
  async run(): Promise<void> {
    const { bank, bucket, random } = this;
    await bank.form();
    const endTransfers = bank.startTransfers(2, 250);
    await bank.loop.advance(1_000);
    const basesOf = ({ name }: Machine): boolean => bank.events.some((line) => line.includes(`base of ${name}:`));
    await this.archiveUntil('each node has a base', () => bank.members.every(basesOf) && this.isArchiving);
    await this.archiveFor(3_000);
    const steps = Object.entries(this.steps());
    for (let i = 0; i < STEPS; i++) {
      const [name, step] = random.pick(steps);
      bank.note(`step: ${name}`);
      await step();
      if (random.chance(0.6)) await this.archiveFor(random.below(7_000));
    }
    bucket.isCalm = true;
    await this.archiveFor(this.setting.losesFiles ? HEALING_MS : HEALING_MS / 2);
    await this.archiveUntil('the readers have ended', () => this.readings.every(({ tool }) => tool.outcome));
    const signalMs = bank.wallMs;
    await this.stopArchiver();
    await endTransfers();
    for (const machine of bank.machines) machine.end('killed');
    assert.ok(bank.ledger.acknowledged > 50, 'the bank has done business');
    const claims = new Claims(bank, bucket, random);
    await claims.judge(this.readings, signalMs);
    assert.deepEqual(bank.violations, []);
    Object.assign(this.counts, { restores: claims.restores, losses: bucket.lost.size, removals: bucket.removals });
  }

  private steps(): Record<string, () => void | Promise<void>> {
    const { nodes, losesFiles } = this.setting;
    const ofCluster = {
      'a node joins': () => this.changingMembers(() => this.addMember()),
      'a node leaves': () => this.changingMembers(() => this.removeMember()),
    };
    const ofStore = {
      'the store loses a file': () => this.loseFile(/^(?!readers)/),
      'the store loses a segment': () => this.loseFile(/^archive-log/),
      'the store loses a part of a base': () => this.loseFile(/^archive-(?:tables|bases)/),
      'the store loses a file that the archiver remembers': () => this.loseUnderArchiver(),
      'lost files are put back': () => this.bucket.putBack(() => this.random.chance(0.5)),
    };
    return {
      'the archiver is killed': () => this.killArchiver(),
      'the archiver is stopped': () => this.stopArchiver(),
      'a node is killed and returns': () => this.restartMember(),
      'a slow restore begins': () => this.read('restore'),
      'a slow verification begins': () => this.read('verify'),
      ...(nodes > 1 ? ofCluster : {}),
      ...(losesFiles ? ofStore : {}),
    };
  }

  private get contact(): Machine {
    return must(this.bank.members[0], 'the first member stays');
  }

  private get isArchiving(): boolean {
    return this.archiver?.tool.lines.some((line) => line.startsWith('archiving;')) === true;
  }

  private archiveFor(ms: number): Promise<void> {
    const endMs = this.bank.nowMs + ms;
    return this.archiveUntil('the time has passed', () => this.bank.nowMs >= endMs);
  }

  /** Starts the archiver whenever it is not running, as a service manager would. */
  private archiveUntil(what: string, isSo: () => boolean): Promise<void> {
    const { bank, bucket, setting } = this;
    return bank.until(what, () => {
      if (this.archiver?.tool.outcome !== undefined) this.reapArchiver();
      if (this.archiver !== undefined) return isSo();
      const signal = { aborted: false };
      const words = { ...clusterOf(this.contact.name), target: TARGET, keepMs: setting.keepMs, rate: 0 };
      const tool = bank.startTool(
        (env) => bucket.over(setting.link, env),
        (parts) => runArchiver(words, { ...parts, signal }),
      );
      this.archiver = { tool, signal };
      return false;
    });
  }

  private reapArchiver(): void {
    const outcome = this.archiver?.tool.outcome;
    const why = outcome !== undefined && 'error' in outcome ? messageOf(outcome.error) : undefined;
    this.killArchiver();
    if (why === undefined) return;
    // Only a running archiver has a copy of these two files.
    if (/is missing: put/.test(why)) this.bucket.putBack((name) => /keyring|catalog/.test(name));
    else if (this.bucket.lastLossMs === 0 || !/the object exists|does not return the catalog/.test(why))
      assert.match(
        why,
        /the store does not answer|no server answers|an archiver is already running|has changed the catalog/,
      );
  }

  private killArchiver(): void {
    this.archiver?.tool.machine.killTool();
    this.archiver = undefined;
  }

  private async stopArchiver(): Promise<void> {
    const { archiver } = this;
    if (archiver === undefined) return;
    archiver.signal.aborted = true;
    await this.bank.until('the archiver has ended', () => archiver.tool.outcome !== undefined);
    this.reapArchiver();
  }

  private async restartMember(): Promise<void> {
    const { bank, random } = this;
    const machine = random.pick(bank.members);
    machine.end('killed');
    await bank.loop.advance(random.below(2_000));
    machine.start();
    await bank.until('the node is back', () => areReady(bank.members));
  }

  private async changingMembers(change: () => Promise<void>): Promise<void> {
    if (this.random.chance(0.5)) this.killArchiver();
    await change();
    await this.bank.until('the cluster has settled', () => areReady(this.bank.members));
    this.counts.changes++;
  }

  private async addMember(): Promise<void> {
    const { bank } = this;
    const hasSeed = this.random.chance(0.5);
    const machine = bank.startMember(hasSeed ? [this.contact.name] : []);
    if (hasSeed) return;
    await bank.loop.advance(1_000);
    assert.equal(await bank.resultOf(this.changeCluster('add', machine)), 0);
  }

  /** After `kvorum cluster remove` the machine is discarded at once. After CLUSTER FORGET it keeps running. */
  private async removeMember(): Promise<void> {
    const { bank, random } = this;
    if (bank.members.length <= this.setting.nodes) await this.changingMembers(() => this.addMember());
    const machine = must(bank.members.splice(1 + random.below(bank.members.length - 1), 1)[0], 'it is a member');
    const isByHand = random.chance(0.3);
    const tool = this.changeCluster(isByHand ? 'drain' : 'remove', machine);
    const hasEnded = (): boolean => tool.outcome !== undefined;
    await bank.until('the tool waits', () => hasEnded() || tool.lines.some((line) => line.includes('is archived')));
    if (!hasEnded()) await this.archiveUntil('the node is removed', hasEnded);
    assert.equal(await bank.resultOf(tool), 0);
    const forget = ['CLUSTER', 'FORGET', must(machine.node, 'it serves').server.nodeId];
    if (isByHand) await bank.loop.settle(bank.talkerAt([this.contact]).askSurely([forget], ADMINISTERING));
    else machine.end('killed');
  }

  private changeCluster(verb: string, { name }: Machine): Tool<number> {
    const words = [verb, `${name}:${CLIENT_PORT}`, '--server', `${this.contact.name}:${CLIENT_PORT}`];
    return this.bank.startTool(
      ({ disk }) => this.bucket.open(disk),
      (parts) => runCluster(words, { ...parts, ...parts.env, printError: parts.print, password: undefined }),
    );
  }

  /** Each directory is equally likely, however many files it has. */
  private loseFile(kind: RegExp): void {
    const { bucket, random } = this;
    const names = [...bucket.objects.keys()].filter((name) => kind.test(name));
    if (names.length === 0) return;
    const directory = random.pick([...new Set(names.map((name) => name.split('/')[0]))]);
    const name = random.pick(names.filter((each) => each.startsWith(`${directory}/`)));
    this.bank.note(`the store loses ${name}`);
    bucket.lose(name);
  }

  private async loseUnderArchiver(): Promise<void> {
    await this.archiveFor(2_000);
    this.loseFile(/^encryption|^archive-(?:settings|catalog)/);
    await this.archiveFor(HEALING_MS / 2);
  }

  private read(kind: Reading['kind']): void {
    const { bank, bucket } = this;
    const link = { ...this.setting.link, giveUpChance: 0, stallMs: this.random.below(20_000) };
    const tool = bank.startTool(
      (env) => bucket.over(link, env),
      async (parts) => {
        try {
          if (kind === 'restore') await restoreCluster(TARGET, { time: 'latest' }, '/data', parts);
          else assert.equal(await showBackups('verify', TARGET, undefined, parts), 0, 'a verification finds damage');
          return true;
        } catch (error) {
          if (bucket.lastLossMs === 0) throw error;
          return false;
        }
      },
    );
    this.readings.push({ kind, tool });
  }
}
