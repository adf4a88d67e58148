/** What copy.ts needs from a format of the manifest's copy. */

import type { NamedValues } from './content.ts';
import type { ManifestState } from './manifest.ts';
import type { VersionEdit } from './version.ts';

/**
 * Both changes become durable in the copy, and then call `apply`, which makes them in the manifest. If that rejects,
 * the change does not count. Requires: one change at a time.
 */
export interface CopyWriter {
  commit(edit: VersionEdit, apply: () => Promise<void>): Promise<void>;
  /** `values` are all named values after the change. */
  setValues(values: NamedValues, apply: () => Promise<void>): Promise<void>;
  close(): void;
}

/** The copy in a directory, newest state first; for a lost manifest. */
export interface ReadCopy {
  readonly states: readonly ManifestState[];
  readonly values: NamedValues;
  /** The last change may be missing: it was torn by a crash, or has rotted away. */
  readonly isDamaged: boolean;
}
