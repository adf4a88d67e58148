/** What a follower can hold, which depends on its kind, its version and its modules. */

import { type RowType, rowType } from '../../keyspace/rows/head.ts';
import {
  COMMON,
  type Format,
  formatFor,
  formatOf,
  REDIS_FIELD_DEADLINES,
  REDIS_IDEMPOTENT,
  REDIS_NACKED,
} from '../../rdb/format.ts';
import type { Greeting } from '../../dispatch/follower-control.ts';
import { wire } from '../../util/wire.ts';

export const wireAbilities = wire.struct({
  /** Of the newest RDB format that it is known to read. */
  version: wire.checked(wire.u8, 'format', (version) => formatOf(version) !== undefined),
  /** The types beyond those of Redis 7 that it has. */
  types: wire.list(wire.u8),
  databases: wire.u32,
});
export type Abilities = ReturnType<typeof wireAbilities.decode>;

/** A server that has the command has these types. Valkey's Bloom filters have another format, and come without CF.ADD. */
const TYPES_BY_COMMAND: Readonly<Record<string, readonly RowType[]>> = {
  'JSON.SET': [rowType.JSON],
  'CF.ADD': [rowType.BLOOM, rowType.CUCKOO, rowType.COUNT_MIN, rowType.TOP_K, rowType.T_DIGEST],
  'TS.ADD': [rowType.TIME_SERIES],
  VADD: [rowType.VECTOR_SET],
  ARSET: [rowType.ARRAY],
};

/** A Redis that has the command reads this format. The newest comes first. */
const FORMATS_BY_COMMAND: Readonly<Record<string, Format>> = {
  XNACK: REDIS_NACKED,
  XIDMPRECORD: REDIS_IDEMPOTENT,
  HPEXPIREAT: REDIS_FIELD_DEADLINES,
};

export const TELLING_COMMANDS = [...Object.keys(TYPES_BY_COMMAND), ...Object.keys(FORMATS_BY_COMMAND)];

const OPTIONAL_TYPES: ReadonlySet<RowType> = new Set(Object.values(TYPES_BY_COMMAND).flat());

/** What a follower has told when it was asked. `commands` are those of `TELLING_COMMANDS` that it has. */
export interface Findings {
  readonly commands: ReadonlySet<string>;
  readonly databases?: number | undefined;
}

/** A follower ignores a SELECT that it cannot obey, and would put the keys into the wrong database. */
const USUAL_DATABASES = 16;

export function abilitiesOf(
  { version, capabilities }: Greeting,
  { commands, databases = USUAL_DATABASES }: Findings,
): Abilities {
  const types = Object.entries(TYPES_BY_COMMAND).flatMap(([command, each]) => (commands.has(command) ? each : []));
  // Only Valkey tells its version.
  if (version !== undefined) return { version: formatFor('valkey', version).version, types, databases };
  const shown = Object.entries(FORMATS_BY_COMMAND).find(([command]) => commands.has(command))?.[1];
  const isRedis8 = capabilities.has('rdb-channel-repl');
  return { version: (shown ?? (isRedis8 ? REDIS_FIELD_DEADLINES : COMMON)).version, types, databases };
}

export function formatIn({ version }: Abilities): Format {
  return formatOf(version) ?? COMMON;
}

export function holdsType({ types }: Abilities, type: RowType): boolean {
  return !OPTIONAL_TYPES.has(type) || types.includes(type);
}

/** Whether it is a Redis that reads this format of Redis. */
export function reads(abilities: Abilities, format: Format): boolean {
  return formatIn(abilities).dialect === format.dialect && abilities.version >= format.version;
}
