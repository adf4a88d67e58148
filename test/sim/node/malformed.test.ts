/** A message that does not have the format of its method is logged, and harms neither node. */

import assert from 'node:assert/strict';
import { method } from '../../../src/cluster/rpc.ts';
import { defineModule } from '../../../src/kernel/module.ts';
import { MODULES } from '../../../src/node/modules.ts';
import { must } from '../../../src/util/assert.ts';
import { wire } from '../../../src/util/wire.ts';
import { expectLogErrors } from '../../support/log-errors.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

expectLogErrors(/malformed message from peer/);

const ABOUT = { name: 'ECHO', number: 250, since: 'next', route: '', purpose: '' } as const;
const ECHO = method({ ...ABOUT, request: wire.u32, answer: wire.u32 });
const SHORT_REQUEST = method({ ...ABOUT, request: wire.nothing, answer: wire.u32 });
const LONG_ANSWER = method({ ...ABOUT, request: wire.u32, answer: wire.struct({ a: wire.u32, b: wire.u32 }) });

const echoModule = defineModule({
  name: 'echo',
  methods: [ECHO],
  create({ peers }) {
    peers.serve(ECHO, (number) => number);
    return { peers };
  },
});

scenario('a request or an answer that is too short counts as no answer', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, modules: () => [...MODULES, echoModule] });
  const { peers } = must(stage.machines[0]?.node?.modules.partsOf(echoModule), 'it runs');
  const other = must(stage.machines[1]?.node, 'it runs').server.nodeId;
  assert.equal(await stage.loop.settle(peers.ask(other, SHORT_REQUEST, null)), undefined);
  assert.equal(await stage.loop.settle(peers.ask(other, LONG_ANSWER, 7)), undefined);
  assert.equal(await stage.loop.settle(peers.ask(other, ECHO, 7)), 7);
  assert.equal(stage.events.filter((line) => line.includes('malformed message')).length, 2);
  assert.deepEqual(stage.violations, []);
});
