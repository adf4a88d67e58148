import assert from 'node:assert/strict';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import { must } from '../../../src/util/assert.ts';
import { repairOf } from './inside-repair.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

scenario(
  'a replica that has crashed compares all its slots, since it has forgotten who missed its writes',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    const machine = must(stage.machines[0], 'a machine');
    await stage.loop.advance(15_000);
    assert.equal(repairOf(machine).entropy.slotsToCompare, 0);
    machine.end('killed');
    machine.start();
    await stage.until(() => machine.node !== undefined, 'it has started');
    assert.ok(repairOf(machine).entropy.slotsToCompare >= SLOT_COUNT);
  },
);
