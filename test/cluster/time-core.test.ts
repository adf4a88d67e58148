/** A model of the cluster's time: nodes with random clocks, delays and absences apply the product's verdicts. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import * as core from '../../src/cluster/time-core.ts';
import { must } from '../../src/util/assert.ts';
import { patched } from '../sim/node/mutant-loader.ts';
import { Prng } from '../sim/prng.ts';

const SEEDS = 100;
const HOUR_MS = 3_600_000;
const YEAR_MS = 8_760 * HOUR_MS;
const MAX_SKEW_MS = 50;
const MAX_SLACK_MS = 40;
/** The skew, the step to a node's own clock, and the round trips of a few nodes that pass the time on. */
const TOLERANCE_MS = 400;

/** All times are offsets from the right time. */
type Node = { -readonly [Name in 'machine' | 'standing' | 'time' | 'stamp' | 'newest']: core.Reading[Name] };

class Model {
  readonly random: Prng;
  readonly clocks = new Map<string, number>();
  readonly nodes: Node[] = [];
  mayLead = true;
  private readonly judge: typeof core.judge;

  constructor(seed: number, judge: typeof core.judge) {
    const random = (this.random = new Prng(seed));
    this.judge = judge;
    for (let left = random.between(3, 7); left > 0; left--) {
      const machine = `m${left}`;
      this.clocks.set(machine, random.between(-MAX_SKEW_MS, MAX_SKEW_MS));
      for (let shards = random.pick([1, 1, 4]); shards > 0; shards--)
        this.nodes.push({ machine, standing: 'starting', time: 0, stamp: 0, newest: 0 });
    }
    this.settle();
  }

  drawStepMs(): number {
    return 1_000 * (YEAR_MS / 1_000) ** this.random.next() * this.random.pick([1, -1]);
  }

  restart(node: Node): void {
    node.standing = 'starting';
    node.time = node.stamp = this.clockOf(node);
  }

  /** The node hears each other one with this chance. */
  round(node: Node, chance: number): void {
    const { random } = this;
    const heard = this.nodes
      .filter((other) => other !== node && random.chance(chance))
      .map((other) => this.readingOf(other, random.next() * MAX_SLACK_MS));
    const electorate = { machines: this.clocks.size, older: 0, mayLead: this.mayLead };
    const { standing, time, stamp } = this.judge(this.readingOf(node, 0), random.shuffle(heard), electorate);
    Object.assign(node, { standing, time, stamp });
  }

  settle(): void {
    for (let left = 3; left > 0; left--) for (const node of this.nodes) this.round(node, 1);
  }

  /** Requires all nodes to have this time and stamp time. */
  expect(time: number, stamp: number, what: string): void {
    for (const node of this.nodes) {
      assert.equal(node.standing, 'agreed', what);
      assert.ok(Math.abs(node.time - time) < TOLERANCE_MS, `${what}: the time is ${node.time}`);
      assert.ok(Math.abs(node.stamp - stamp) < 2 * TOLERANCE_MS, `${what}: the stamp time is ${node.stamp}`);
    }
  }

  private clockOf({ machine }: Node): number {
    return must(this.clocks.get(machine), 'a machine has a clock');
  }

  private readingOf(node: Node, slackMs: number): core.Reading {
    const lateMs = this.random.next() * slackMs;
    const clock = this.clockOf(node);
    // A node that has not settled follows its clock.
    const [time, stamp] = ['starting', 'own'].includes(node.standing) ? [clock, clock] : [node.time, node.stamp];
    const [machine, newest] = [node.machine, node.newest - lateMs];
    return { ...node, machine, clock: clock - lateMs, time: time - lateMs, stamp: stamp - lateMs, newest, slackMs };
  }
}

const PROPERTIES: Readonly<Record<string, (model: Model) => void>> = {
  'the clocks of a minority move no time that a node has agreed on'(model) {
    const { random, clocks, nodes } = model;
    const wrong = random.shuffle([...clocks.keys()]).slice(0, Math.floor((clocks.size - 1) / 2));
    for (let left = 200; left > 0; left--) {
      const node = random.pick(nodes);
      if (random.chance(0.1)) clocks.set(random.pick(wrong), model.drawStepMs());
      if (random.chance(0.1)) model.restart(node);
      if (random.chance(0.02)) for (const each of nodes) model.restart(each);
      model.round(node, random.pick([0, 0.3, 0.7, 1]));
      if (node.standing === 'agreed') assert.ok(Math.abs(node.time) < TOLERANCE_MS, `the time is ${node.time}`);
    }
    model.settle();
    model.expect(0, 0, 'at the end');
  },
  'a node that does not know the time refuses, if the clocks that it reaches disagree'(model) {
    const [first, second] = [must(model.nodes[0], 'a node'), must(model.nodes.at(-1), 'a node')];
    model.nodes.splice(0, Infinity, first, second);
    model.clocks.set(first.machine, model.drawStepMs());
    for (const node of model.nodes) model.restart(node);
    model.settle();
    for (const node of model.nodes) model.round(node, 0);
    for (const { standing, time } of model.nodes) assert.ok(standing === 'disputed' && time < TOLERANCE_MS);
  },
  'all nodes follow a step of a majority, and their stamp time never goes back'(model) {
    const { random, clocks } = model;
    const stepMs = model.drawStepMs();
    for (const machine of random
      .shuffle([...clocks.keys()])
      .slice(0, random.between((clocks.size >> 1) + 1, clocks.size)))
      clocks.set(machine, stepMs);
    model.settle();
    model.expect(stepMs, Math.max(0, stepMs), 'after the step');
    model.restart(random.pick(model.nodes));
    model.settle();
    model.expect(stepMs, Math.max(0, stepMs), 'after a restart');
  },
  'the cluster reaches the future timestamps of one node, but only if it need not go back to an earlier release'(
    model,
  ) {
    const node = model.random.pick(model.nodes);
    node.newest = node.stamp = HOUR_MS;
    model.mayLead = false;
    model.settle();
    model.expect(0, 0, 'while a member holds back');
    model.mayLead = true;
    model.clocks.set(node.machine, HOUR_MS);
    model.settle();
    model.expect(0, 0, 'while its clock is wrong');
    model.clocks.set(node.machine, 0);
    model.settle();
    model.expect(0, HOUR_MS, 'once it is right');
  },
  'the future timestamps of a majority are always reached'(model) {
    model.mayLead = false;
    for (const node of model.nodes) node.newest = HOUR_MS;
    model.settle();
    model.expect(0, HOUR_MS, 'at the end');
  },
  'two nodes that have settled apart take the earlier time'(model) {
    const [first, second] = [must(model.nodes[0], 'a node'), must(model.nodes.at(-1), 'a node')];
    model.nodes.splice(0, Infinity, first, second);
    for (const machine of model.clocks.keys()) model.clocks.delete(machine);
    model.clocks.set(first.machine, 0).set(second.machine, HOUR_MS);
    second.time = second.stamp = HOUR_MS;
    model.settle();
    for (const { time } of model.nodes) assert.ok(Math.abs(time) < TOLERANCE_MS);
  },
};

for (const [name, check] of Object.entries(PROPERTIES)) {
  void test(name, () => {
    for (let seed = 1; seed <= SEEDS; seed++)
      assert.doesNotThrow(() => check(new Model(seed, core.judge)), `seed ${seed}`);
  });
}

/** What is found in the compiled file, and what replaces it. */
const MUTANTS: Readonly<Record<string, readonly [string, string]>> = {
  'each shard has a vote': ['const clocks = firstOfEachMachine([own, ...heard]);', 'const clocks = [own, ...heard];'],
  'the machines that answer are taken for all': ['boundsOf(clocks, machines);', 'boundsOf(clocks, clocks.length);'],
  'a node follows its clock wherever the bounds allow it': [
    'if (isWide) {',
    'if (isPossible(own.clock)) return own.clock; if (isWide) {',
  ],
  'a node never steps': ['let time = clamp(own.time, low, high);', 'let time = own.time;'],
  'a node takes the time of one that does not know it': [
    'heard.filter(({ standing }) => isSettled(standing))',
    'heard',
  ],
  'two clocks that disagree are enough': ['bounds?.isWide === false', 'bounds !== undefined'],
  'a node serves although the clocks disagree': ['disagree && older === 0', 'false'],
  'silence ends a dispute': ['clocks.length === 1', 'false'],
  'nodes that have settled apart stay so': ['time = minOf(earlier);', ';'],
  'one node gives a lead to a cluster that may be downgraded': ['electorate.mayLead &&', ''],
  'a node with a wrong clock is followed': [') - time) <= AGREEMENT_MS', ') - time) <= Infinity'],
  'future timestamps are waited for': ['newest > stamp + FAR_AHEAD_MS ? newest : stamp', 'stamp'],
  'a node keeps a lead that the others do not share': ['most !== undefined &&', 'false &&'],
};

for (const [name, [find, replace]] of Object.entries(MUTANTS)) {
  void test(`the model catches that ${name}`, async () => {
    const url = new URL('../../src/cluster/time-core.js', import.meta.url);
    const source = patched(readFileSync(url, 'utf8'), { file: 'cluster/time-core.js', find, replace });
    const linked = source.replaceAll(/from ["'](\..*)["']/g, (_, path: string) => `from '${new URL(path, url).href}'`);
    const { judge } = (await import(`data:text/javascript,${encodeURIComponent(linked)}`)) as typeof core;
    assert.throws(
      () => {
        for (let seed = 1; seed <= SEEDS; seed++)
          for (const check of Object.values(PROPERTIES)) check(new Model(seed, judge));
      },
      { name: 'AssertionError' },
    );
  });
}
