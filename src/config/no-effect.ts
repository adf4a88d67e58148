/** Warnings about directives that have no effect here, or not the one they have in Redis: few lines for many of them. */

import { quoteWord } from './config-file.ts';

export interface NoEffect {
  readonly place: string;
  readonly name: string;
  readonly words: readonly string[];
  /** What happens instead. */
  readonly instead: string;
  /** Whether the value is Redis's default, so that the user has not asked for anything in particular. */
  readonly isDefault: boolean;
}

/** One line for what happens instead, with all directives that it replaces; those at their defaults share one. */
export function noEffectWarnings(directives: readonly NoEffect[]): readonly string[] {
  const byReason = groupBy(
    directives.filter(({ isDefault }) => !isDefault),
    ({ instead }) => instead,
  );
  const warnings = [...byReason].map(([instead, group]) => {
    const given = group.map(({ name, words }) => `'${[name, ...words.map(quoteWord)].join(' ')}'`).join(', ');
    return `${places(group)}: ${given}: no effect here, since ${instead}`;
  });
  const defaults = directives.filter(({ isDefault }) => isDefault);
  const [first] = defaults;
  if (first === undefined) return warnings;
  const names = [...new Set(defaults.map(({ name }) => name))];
  if (defaults.every(({ instead }) => instead === first.instead)) {
    return [...warnings, `${places(defaults)}: ${names.join(', ')}: no effect here, since ${first.instead}`];
  }
  const files = [...new Set(defaults.map(({ place }) => fileOf(place)))].join(', ');
  return [
    ...warnings,
    `${files}: ${names.length} directives that have Redis's default value have no effect here (see ` +
      `docs/configuration.md): ${names.join(', ')}`,
  ];
}

/** `a.conf:1,5, b.conf:3` */
export function places(directives: readonly { readonly place: string }[]): string {
  const byFile = groupBy(directives, ({ place }) => fileOf(place));
  return [...byFile]
    .map(([file, group]) => {
      const lines = group.map(({ place }) => place.slice(file.length + 1)).filter((line) => line !== '');
      return lines.length === 0 ? file : `${file}:${lines.join(',')}`;
    })
    .join(', ');
}

function fileOf(place: string): string {
  return place.replace(/:\d+$/, '');
}

function groupBy<T>(items: readonly T[], keyOf: (item: T) => string): ReadonlyMap<string, readonly T[]> {
  const groups = new Map<string, T[]>();
  for (const item of items) {
    const group = groups.get(keyOf(item));
    if (group === undefined) groups.set(keyOf(item), [item]);
    else group.push(item);
  }
  return groups;
}
