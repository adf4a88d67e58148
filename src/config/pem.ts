/**
 * Files of certificates and keys. node:tls takes an empty text for "none": it then serves without a key, or trusts the
 * authorities of the system. A file is empty for a moment whenever it is rewritten, so that must be an error.
 */

import type { Disk } from '../env/env.ts';
import { ConfigError, readText } from './config-file.ts';

/** How the label of a block ends. */
export type PemKind = 'CERTIFICATE' | 'PRIVATE KEY' | 'PARAMETERS';

/** Throws `ConfigError` if the file has no block of this kind, or breaks off within a block. */
export function readPem(disk: Disk, path: string, place: string, kind: PemKind): string {
  const text = readText(disk, path, place);
  const refused = (why: string): ConfigError => new ConfigError([{ place, message: `'${path}' ${why}` }]);
  if (!text.includes(`${kind}-----`)) throw refused(`has no ${kind.toLowerCase()} in PEM format`);
  const count = (line: RegExp): number => text.match(line)?.length ?? 0;
  if (count(/-----BEGIN /g) > count(/-----END .*-----/g)) throw refused('is truncated: its END line is missing');
  return text;
}
