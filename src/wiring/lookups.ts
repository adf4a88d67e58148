/** Lets a client use at any node the Lua scripts and SCAN cursors that it got from another. */

import { CURSOR } from '../commands/keys/scan-tokens.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { SCRIPT_FETCH, SCRIPT_EXISTS, SCRIPT_LOAD, SCRIPT_FLUSH } from '../dispatch/scripts/script-exchange.ts';
import { EMPTY } from '../util/bytes.ts';

export const lookupsModule = defineClusterModule({
  name: 'lookups',
  methods: [SCRIPT_FETCH, SCRIPT_EXISTS, SCRIPT_LOAD, SCRIPT_FLUSH, CURSOR],
  create({ server, peers }) {
    server.scripts.exchange.serve(peers);
    peers.serve(CURSOR, (cursor) => server.scanTokens.keyOf(cursor) ?? EMPTY);
    return {};
  },
});
