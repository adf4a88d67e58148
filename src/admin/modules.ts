/**
 * The modules of Redis whose commands are built in. Clients look for their names and versions in MODULE LIST and INFO
 * before they use JSON.* or FT.*.
 */

import { FAMILIES } from '../commands/families.ts';
import { MapReply, type Reply } from '../commands/reply.ts';
import type { InfoFields } from './info-format.ts';

const MODULES = [
  { name: 'search', version: 80_000, commandPrefixes: ['ft.'] },
  { name: 'ReJSON', version: 80_800, commandPrefixes: ['json.'] },
  ...FAMILIES.flatMap(({ module }) => module ?? []),
];

export function moduleList(): Reply {
  return MODULES.map(
    ({ name, version }) =>
      new MapReply([
        ['name', name],
        ['ver', version],
        ['path', ''],
        ['args', []],
      ]),
  );
}

export function moduleFields(): InfoFields {
  return MODULES.map(({ name, version }) => [
    'module',
    `name=${name},ver=${version},api=1,filters=0,usedby=[],using=[],options=[]`,
  ]);
}

/** Both names are in lower case. */
export function isOfModule(command: string, module: string): boolean {
  return MODULES.some(
    ({ name, commandPrefixes }) =>
      name.toLowerCase() === module && commandPrefixes.some((prefix) => command.startsWith(prefix)),
  );
}
