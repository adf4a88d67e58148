/** Tests this node's health when it is asked to, and explains failed quorums. */

import { ErrorReply } from '../../commands/reply.ts';
import { HEALTH } from '../../dispatch/node-services.ts';
import { monotonicMs } from '../../env/env.ts';
import { defineModule } from '../../kernel/module.ts';
import { troublesIn } from './troubles.ts';
import { WriteTest } from './write-test.ts';

/** SENTINEL CKQUORUM has a NOQUORUM of its own, which goes on with a number. */
const LACKS_QUORUM = /^(?:NOQUORUM \D|UNCERTAIN )/;

/** In an outage every request fails, and each would otherwise look at all members. */
const TROUBLES_VALID_MS = 50;

export const healthModule = defineModule({
  name: 'health',
  create(kernel) {
    const { env, hooks, cluster } = kernel;
    const test = new WriteTest(kernel);
    let known = { text: '', untilMs: 0 };
    hooks.provide(HEALTH, {
      test: () => test.run(),
      explained(error) {
        if (cluster === undefined || !LACKS_QUORUM.test(error.message)) return error;
        const nowMs = monotonicMs(env.clock);
        if (nowMs >= known.untilMs) known = { text: troublesIn(cluster), untilMs: nowMs + TROUBLES_VALID_MS };
        return known.text === '' ? error : new ErrorReply(`${error.message} (${known.text})`);
      },
    });
    return {};
  },
});
