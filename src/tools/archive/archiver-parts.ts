/** What every part of the archiver gets from its process. */

import type { Env } from '../../env/env.ts';

export interface ArchiverParts {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random' | 'disk' | 'network'>;
  readonly signal: { readonly aborted: boolean };
  readonly print: (line: string) => void;
}
