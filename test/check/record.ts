/** The outcomes of the steps that have passed on the present build. An interrupted check resumes from them. */

import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import type { Outcome } from './run-steps.ts';
import { ROOT, type Step } from './steps.ts';

const DIRECTORY = `${ROOT}.check`;
const FILE = `${DIRECTORY}/passed.json`;

/** Whatever the steps run or read. */
const INPUTS = ['src', 'test', 'redis-compat-tests', 'web', 'docs', 'packaging', 'monitoring', 'scripts'];

interface Stored {
  readonly digest: string;
  readonly passed: Record<string, Outcome>;
}

export class CheckRecord {
  private readonly stored: Stored;

  constructor() {
    mkdirSync(`${DIRECTORY}/logs`, { recursive: true });
    const digest = digestOfSources();
    const stored = existsSync(FILE) ? (JSON.parse(readFileSync(FILE, 'utf8')) as Stored) : undefined;
    this.stored = stored?.digest === digest ? stored : { digest, passed: {} };
  }

  logOf({ name }: Step): string {
    return `${DIRECTORY}/logs/${name.replaceAll(/[^\w.]+/g, '-')}.log`;
  }

  /** Returns undefined unless the step has passed. */
  outcomeOf(step: Step): Outcome | undefined {
    return this.stored.passed[keyOf(step)];
  }

  note(step: Step, outcome: Outcome): void {
    if (outcome.failed === 0 && outcome.passed > 0) this.stored.passed[keyOf(step)] = outcome;
    else delete this.stored.passed[keyOf(step)];
    const temporary = `${FILE}.${process.pid}`;
    writeFileSync(temporary, JSON.stringify(this.stored));
    renameSync(temporary, FILE);
  }
}

/** A test file with its long tests is another step than without them. */
function keyOf({ name, env = {} }: Step): string {
  return [name, ...Object.keys(env)].join(' ');
}

function digestOfSources(): string {
  const hash = createHash('sha256').update(process.version);
  const add = (folder: string, isRecursive: boolean): void => {
    for (const entry of readdirSync(ROOT + folder, { withFileTypes: true })) {
      const path = `${folder}/${entry.name}`;
      if (entry.isFile() && !/\.(?:log|deb)$/.test(path)) hash.update(path).update(readFileSync(ROOT + path));
      else if (entry.isDirectory() && isRecursive && entry.name !== 'node_modules') add(path, true);
    }
  };
  add('.', false);
  for (const folder of INPUTS) add(folder, true);
  return hash.digest('hex');
}
