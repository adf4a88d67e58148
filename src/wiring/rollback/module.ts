/** Keeps a node whose data directory is a restored older copy from voting (rollback-check.ts). */

import { defineClusterModule } from '../../kernel/module.ts';
import { INCARNATION } from '../../repl/recovery/known-incarnations.ts';
import { PROGRESS } from '../../repl/recovery/write-progress.ts';
import { replicaModule } from '../replica.ts';
import { RollbackCheck } from './rollback-check.ts';

export const rollbackModule = defineClusterModule({
  name: 'rollback',
  needs: { replica: replicaModule },
  methods: [INCARNATION, PROGRESS],
  create(kernel, needs) {
    const { mayHaveLostWrites, hasLostRecords } = kernel.boot;
    const check = new RollbackCheck({ ...kernel, mayHaveLostWrites, hasLostRecords, replica: needs.replica.replica });
    return { check, rollCall: check.rollCall, start: () => check.load(), stop: () => check.close() };
  },
});
