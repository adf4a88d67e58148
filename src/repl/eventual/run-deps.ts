/** What the reads and writes in progress need of the `LevelRunner`, which documents these members. */

import type { MemberId } from '../../cluster/member.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { CoordinatorView } from '../coordinator/coordinator-deps.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import type { Ledger } from './ledger.ts';
import type { KeepHint } from '../coordinator/missed-writes.ts';
import type { Answered } from '../coordinator/replica-asks.ts';
import type { ReplicaRequest } from '../register/replica-message.ts';
import type { Tally } from '../register/quorum.ts';
import type { Run } from '../coordinator/timed-run.ts';
import type { Version } from '../../keyspace/versions/version.ts';

export type Deliver = (to: MemberId, request: ReplicaRequest<Uint8Array>, answered: Answered) => void;

export interface LevelRunDeps {
  readonly view: CoordinatorView;
  readonly coordinator: Coordinator;
  readonly hlc: Hlc;
  readonly ledger: Ledger;
  readonly deliver: Deliver;
  readonly keepHint: KeepHint | undefined;
  readonly counts: { discarded: number; standIns: number };
  readonly centres: (tally: Tally) => readonly number[];
  whenKept(run: () => void): void;
  hasNewReplica(slot: number): boolean;
  tryVersion(): Version | undefined;
  nowMs(): number;
  wallMs(): number;
  begin(run: Run): void;
  end(run: Run): void;
}
