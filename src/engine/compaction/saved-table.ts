/** Replaces a damaged table of the tree with its readable part. */

import { must } from '../../util/assert.ts';
import type { Clock } from '../../env/env.ts';
import type { TableMeta } from '../table/format.ts';
import type { LostKeys } from '../table/salvage.ts';
import { runJob } from './compaction-threads.ts';
import { fromWire } from './table-wire.ts';
import type { Tree } from './tree.ts';

/** What can be read of a damaged table, in a new one that the store does not have yet. */
export interface SavedTable {
  readonly damaged: TableMeta;
  /** Undefined if nothing can be read. */
  readonly saved: TableMeta | undefined;
  readonly lost: readonly LostKeys[];
}

/**
 * Copies what can be read of a damaged table. Until `replaceDamaged` or `discardSaved` is called with the result, the table
 * stays where it is. Returns undefined if the store no longer has it, or it may not be replaced now.
 */
export async function saveTable(
  tree: Tree,
  number: number,
  { directory, clock }: { readonly directory: string; readonly clock: Clock },
): Promise<SavedTable | undefined> {
  const placed = tree.find(number);
  if (placed === undefined || tree.reserved.has(number)) return undefined;
  tree.busy.add(number);
  try {
    const { added, lost } = await runJob(tree.compactors.yielding(), {
      kind: 'salvage',
      directory,
      number,
      damagedFiles: new Set(tree.blobs.damagedFiles),
      newNumber: tree.takeNumbers(1),
      createdMs: clock.wallMs(),
      format: tree.formatOf(placed.level),
    });
    return { damaged: placed.table, saved: added === undefined ? undefined : fromWire(added), lost };
  } catch (error) {
    tree.busy.delete(number);
    throw error;
  }
}

/** Puts what was saved in the place of the damaged table, whose file is deleted. */
export async function replaceDamaged(tree: Tree, { damaged: { number }, saved }: SavedTable): Promise<void> {
  try {
    const { level } = must(tree.find(number), 'the damaged SSTable must still be in the manifest');
    await tree.commit({ added: saved === undefined ? [] : [{ level, table: saved }], removed: [number] });
  } finally {
    tree.busy.delete(number);
  }
  tree.compactIfDue();
}

export function discardSaved(tree: Tree, { damaged, saved }: SavedTable): void {
  tree.busy.delete(damaged.number);
  if (saved !== undefined) tree.unlink([saved.number]);
}
