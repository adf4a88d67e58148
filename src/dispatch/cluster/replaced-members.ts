/**
 * The members that the cluster has replaced by itself. An operator, or a script, may come to remove such a member when it
 * is gone already. That must succeed, and must not hit the node that runs at its address now.
 *
 * The list is the shared value `replaced`, a JSON array of `Replacement`, oldest first. A member is listed before it is
 * drained, so a listed member may still be a member.
 */

import { isCommandFailure } from '../command-failure.ts';
import type { Env } from '../../env/env.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import type { Member } from '../../cluster/member.ts';
import { textOf, utf8 } from '../../util/bytes.ts';
import type { SharedValue } from '../shared/shared-value.ts';
import type { SharedValues } from '../shared/shared-values.ts';

/** Beyond this number the oldest entries are dropped. */
const MAX_REPLACEMENTS = 256;

export interface Replacement {
  readonly identity: string;
  /** The address of its clients. */
  readonly address: string;
  readonly weight: number;
  /** The identity of the node that has taken its address, or null if there is none. */
  readonly successor: string | null;
  /** When the replacement began, on the wall clock. */
  readonly atMs: number;
  /** Whether an operator has run CLUSTER FORGET for it, and so knows that it is gone. */
  readonly isConfirmed: boolean;
}

export class ReplacedMembers {
  private readonly value: SharedValue<readonly Replacement[]>;
  private readonly clock: Env['clock'];

  constructor(shared: SharedValues, clock: Env['clock']) {
    this.clock = clock;
    this.value = shared.define<readonly Replacement[]>({
      name: 'replaced',
      encode: (list) => utf8(JSON.stringify(list)),
      decode: (bytes) => (bytes === undefined ? [] : (JSON.parse(textOf(bytes)) as Replacement[])),
      isAnnounced: false,
      isPolled: () => false,
    });
  }

  /** Rejects like the read of any shared value. */
  read(): Promise<readonly Replacement[]> {
    return this.value.readAny();
  }

  /** Like `read`, but resolves to an empty list if no replica answers. */
  async known(): Promise<readonly Replacement[]> {
    return (await this.read().catch(ignoreUnavailable)) ?? [];
  }

  /** Lists these members. One that is drained already keeps the entry that has its weight. */
  async add(members: readonly Member[], successor: string | null): Promise<void> {
    const atMs = Math.floor(this.clock.wallMs());
    await this.value.change((list) => {
      const added = members
        .filter(({ identity, weight }) => weight > 0 || !list.some((each) => each.identity === identity))
        .map((member) => {
          const { identity, weight } = member;
          return { identity, address: formatHostPort(member), weight, successor, atMs, isConfirmed: false };
        });
      if (added.length === 0) return list;
      const kept = list.filter(({ identity }) => !added.some((each) => each.identity === identity));
      return [...kept, ...added].slice(-MAX_REPLACEMENTS);
    });
  }

  /** Notes, if it can, that an operator has removed this member, and resolves to whether the member is listed. */
  async confirm(identity: string): Promise<boolean> {
    const listed = (await this.known()).find((each) => each.identity === identity);
    if (listed === undefined) return false;
    // The shards of a machine are replaced together.
    const isMeant = ({ address, successor, isConfirmed }: Replacement): boolean =>
      !isConfirmed && address === listed.address && successor === listed.successor;
    await this.value
      .change((list) =>
        list.some(isMeant) ? list.map((each) => (isMeant(each) ? { ...each, isConfirmed: true } : each)) : list,
      )
      .catch(ignoreUnavailable);
    return true;
  }
}

/** Throws any error that does not come from a missing majority or a failing disk. */
function ignoreUnavailable(error: unknown): undefined {
  if (isCommandFailure(error)) return undefined;
  throw error;
}
