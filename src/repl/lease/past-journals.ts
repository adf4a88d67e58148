/**
 * Decides which earlier journals a journal no longer has to list, although a replica is away.
 *
 * That list tells a returning replica whether to apply its pending entry, so that a majority keeps every chosen entry.
 * But a lease runs only after a majority was found to have all chosen writes of its slots in their rows. The absent
 * replica may then drop an entry on those slots, as if it had missed it. A journal's state does not say which slots the
 * earlier journals covered, so this node remembers that for its own leases and for the revocations that it has seen.
 */

import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { MAX_PAST, type PastJournal } from '../replica/journal-state.ts';
import { coversAll, type Span } from '../replica/span.ts';
import type { SlotRange } from '../replica/slot-list.ts';

const MAX_HOMES = 512;

interface Known {
  readonly id: Version;
  readonly slots: readonly SlotRange[];
}

export class PastJournals {
  /** By home slot, the least recently used first. */
  private readonly known = new Map<number, readonly Known[]>();

  /** Records that all entries of the journal `id` lie in these slots. */
  note(home: number, id: Version, slots: readonly SlotRange[]): void {
    const { known } = this;
    const earlier = known.get(home) ?? [];
    known.delete(home);
    known.set(home, [...earlier.slice(-MAX_PAST), { id, slots }]);
    if (known.size > MAX_HOMES) known.delete(known.keys().next().value as number);
  }

  /** Returns the journals that may have entries outside the span. */
  beyond(span: Span, past: readonly PastJournal[]): readonly PastJournal[] {
    const known = this.known.get(span.home) ?? [];
    return past.filter(({ id }) => {
      const slots = known.find((each) => equalVersions(each.id, id))?.slots;
      return slots === undefined || !coversAll(span, slots);
    });
  }
}
