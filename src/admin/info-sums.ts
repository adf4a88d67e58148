/** Combines the INFO texts of a machine's shards into that of the machine. */

import { maxOf } from '../util/arrays.ts';
import { withAllFollowers } from './follower-fields.ts';
import { humanBytes, infoText } from './info-format.ts';

/** In any other section, the fields are those of the shard that replies. */
const COMBINED_SECTIONS = new Set(
  'Clients Memory Persistence Stats CPU Commandstats Errorstats Keyspace Coordination Engine'.split(' '),
);

/** Numbers that are no amounts, or that count what all shards have in common. The machine shows the highest. */
const HIGHEST =
  /ratio$|amplification|_max_|max_us|perc$|_time$|_time_sec$|_age_|_sequence$|delay|loading|enabled|in_progress|scheduled|counting|refusing|^total_system|^number_of|^avg_ttl|_member$|^disk_fill_rate$/;

type Fields = Map<string, string[]>;

/** The first text is that of the shard that replies. Operators send their signals to `supervisorId`. */
export function sumInfo(texts: readonly string[], supervisorId: number): string {
  const sections = new Map<string, Fields>();
  const kept = new Map<string, string>();
  for (const part of texts.flatMap((text) => text.split(/\r\n(?=# )/))) {
    const [heading = '', ...lines] = part.split('\r\n');
    const title = heading.slice('# '.length);
    if (!kept.has(title)) kept.set(title, part);
    if (!COMBINED_SECTIONS.has(title)) continue;
    const fields: Fields = sections.get(title) ?? new Map();
    sections.set(title, fields);
    for (const line of lines) collect(fields, line, ':');
  }
  const parts = [...kept].map(([title, part]) => {
    const fields = sections.get(title);
    if (title === 'Replication') return withAllFollowers(part, texts);
    if (fields === undefined) return part.replace(/^process_id:\d+/m, `process_id:${supervisorId}`);
    return infoText(
      title,
      [...fields.keys()].map((name) => [name, valueOf(name, fields)]),
    );
  });
  return parts.join('\r\n');
}

function collect(fields: Fields, pair: string, separator: string): void {
  const at = pair.indexOf(separator);
  if (at > 0) fields.set(pair.slice(0, at), [...(fields.get(pair.slice(0, at)) ?? []), pair.slice(at + 1)]);
}

function valueOf(name: string, fields: Fields): string {
  const values = fields.get(name) ?? [];
  const [own = ''] = values;
  if (name.endsWith('_human')) return humanBytes(Number(valueOf(name.slice(0, -'_human'.length), fields)));
  if (name === 'usec_per_call')
    return (Number(valueOf('usec', fields)) / (Number(valueOf('calls', fields)) || 1)).toFixed(2);
  if (name.endsWith('_status')) return values.find((value) => value !== 'ok') ?? own;
  if (/^\w+=/.test(own)) {
    const inner: Fields = new Map();
    for (const pair of values.flatMap((value) => value.split(','))) collect(inner, pair, '=');
    return [...inner.keys()].map((key) => `${key}=${valueOf(key, inner)}`).join(',');
  }
  const decimals = /^-?\d+(?:\.(\d+))?$/.exec(own);
  if (decimals === null) return own;
  const numbers = values.map(Number);
  const combined = HIGHEST.test(name) ? maxOf(numbers) : numbers.reduce((sum, value) => sum + value, 0);
  return combined.toFixed(decimals[1]?.length ?? 0);
}
