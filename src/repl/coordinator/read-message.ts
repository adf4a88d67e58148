/**
 * QUORUM_READ passes a read whose replicas disagree to one of them. A replica can wait for the writes in flight, because
 * it sees every version that it accepts (register/read-core.ts). Another node sees only samples, which may never agree.
 */

import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { wireRowName } from '../../keyspace/rows/row-name.ts';
import { wireVersion } from '../../keyspace/versions/version-codec.ts';

export const QUORUM_READ = method({
  name: 'QUORUM_READ',
  number: 140,
  since: 'c29f7863',
  needs: 'replica-reads',
  route: "client's node → replica",
  purpose: 'read a key at a quorum while it is being written',
  request: wire.struct({ row: wireRowName, isWhole: wire.flag }),
  /** An empty state stands for a row that was never written. */
  answer: wire.struct({ version: wireVersion, state: wire.block }),
});
