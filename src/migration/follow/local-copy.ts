/** The data that a method of following replaces. */

import type { IndexCopier } from './index-copier.ts';

export interface LocalCopy {
  /** Whether it holds everything that the source had at some time. */
  readonly isComplete: boolean;
  readonly indexes: IndexCopier;
  /** Deletes all keys and functions. Clients get LOADING until `complete` is called. */
  clear(): Promise<void>;
  complete(): Promise<void>;
  /** Waits while it is unknown whether another member of the cluster was promoted, as after a pause of this process. */
  untilWritable(): Promise<void>;
}
