/** Compares what the walk finds with the exceptions. */

import type { TableEntry } from '../../access/calls.ts';
import type { Case } from './cases.ts';
import { type Exception, UNCOUNTED } from './exceptions.ts';
import type { Rule } from './rules.ts';
import type { Outcome } from './walk.ts';

/** Returns a line for each command that needs a case, and for each name in `UNCOUNTED` that excuses none. */
export function gapsOf(table: readonly TableEntry[], cases: readonly Case[]): string[] {
  const counted = new Set(cases.map(({ entry }) => entry.name));
  const rest = table.filter(({ name, isAdmin }) => !isAdmin && !name.endsWith('|help') && !counted.has(name));
  const listed = UNCOUNTED.flatMap(({ names }) => names.split(' '));
  const covers = (word: string, { name }: TableEntry): boolean => name === word || name.startsWith(`${word}|`);
  return [
    ...rest
      .filter((entry) => !listed.some((word) => covers(word, entry)))
      .map(({ name }) => `${name} needs a case in cases.ts`),
    ...listed
      .filter((word) => !rest.some((entry) => covers(word, entry)))
      .map((word) => `${word} need not be listed as uncounted`),
  ];
}

/** The patterns of an exception that have excused nothing yet. */
type Unused = Set<RegExp>;

export class Verdict {
  private readonly unused: ReadonlyMap<Exception, Unused>;

  constructor(exceptions: readonly Exception[]) {
    this.unused = new Map(exceptions.map((each) => [each, new Set(each.commands)]));
  }

  /** Whether exceptions that are already known to apply excuse all breaches. */
  expects(outcome: Outcome): boolean {
    return outcome.breaches.every(({ rule }) => {
      const excuse = this.excuseOf(outcome, rule);
      return excuse !== undefined && !excuse.unused.has(excuse.pattern);
    });
  }

  /** Returns a line that names the breaches without an exception, if there are any. */
  judge(outcome: Outcome): string | undefined {
    const left: string[] = [];
    for (const { rule, counts } of outcome.breaches) {
      const excuse = this.excuseOf(outcome, rule);
      if (excuse === undefined) left.push(`${rule} ${counts}`);
      else excuse.unused.delete(excuse.pattern);
    }
    return left.length === 0 ? undefined : `${outcome.where}: ${outcome.sample.line}: ${left.join(', ')}`;
  }

  private excuseOf({ sample, where }: Outcome, rule: Rule): { pattern: RegExp; unused: Unused } | undefined {
    for (const [exception, unused] of this.unused) {
      if (!exception.rules.includes(rule) || exception.where?.test(where) === false) continue;
      const pattern = exception.commands.find((each) => each.test(sample.line));
      if (pattern !== undefined) return { pattern, unused };
    }
    return undefined;
  }

  /** Requires: every case has been judged on every shape. */
  outdated(): string[] {
    return [...this.unused].flatMap(([{ why }, unused]) =>
      [...unused].map((part) => `an exception no longer applies to ${String(part)}: ${why}`),
    );
  }
}
