/** Gives `acl-keyspace-commands auto` its meaning (keyspace/rows/acl-default.ts), and warns if that is Redis's rule. */

import { aboutOf } from '../cluster/membership.ts';
import { defineModule } from '../kernel/module.ts';
import { ACL_DEFAULT, aclDefaultIn, hasRedisRule } from '../keyspace/rows/acl-default.ts';
import { NO_MACHINE } from '../dispatch/machine.ts';
import { utf8 } from '../util/bytes.ts';

const DIRECTIVE = 'acl-keyspace-commands';

const WARNING =
  `key patterns do not limit SCAN, KEYS, FLUSHALL and the like, as in the release that the data comes from; ` +
  `set ${DIRECTIVE} to patterns, or to allkeys to keep this`;

export const accessModule = defineModule({
  name: 'access',
  create({ env, config, engine, jobs, cluster, server }) {
    let ofData = aclDefaultIn(engine);
    config.narrow(DIRECTIVE, (given) => (given !== 'auto' ? given : ofData === 'allkeys' ? 'allkeys' : 'patterns'));
    const isInherited = (): boolean => ofData === 'allkeys' && config.given(DIRECTIVE) === 'auto';
    const show = (): void => {
      config.showDerived(DIRECTIVE, config.get(DIRECTIVE));
      if (isInherited() && server.machine !== NO_MACHINE) env.log.warn(WARNING, { event: 'config' });
    };
    config.follow(DIRECTIVE, show);

    // Only the oldest member counts, so that a node with older data cannot loosen a cluster by joining it.
    const followCluster = (): void => {
      const oldest = ofData === 'new' ? cluster?.keeper.topology?.members[0] : undefined;
      const gossiped = oldest && cluster?.membership.get(oldest.identity);
      if (gossiped === undefined || !hasRedisRule(aboutOf(gossiped.about))) return;
      ofData = 'allkeys';
      show();
      jobs.job({ name: 'acl-default' }, () => engine.setValue(ACL_DEFAULT, utf8('allkeys')));
    };
    cluster?.keeper.onTopology(followCluster);
    cluster?.membership.onChange(followCluster);
    return { info: () => [['acl_allkeys_inherited', Number(isInherited())]] };
  },
});
