import { ModuleSet } from '../../src/kernel/module-set.ts';
import { MODULES } from '../../src/node/modules.ts';
import type { AnyCommand } from '../../src/dispatch/client.ts';
import type { Server } from '../../src/dispatch/server-state.ts';
import { allCommands } from '../../src/admin/all-commands.ts';

/** The whole table. The modules are not created, so the commands that need their parts cannot run. */
export function commandsOfNode(server: Server): readonly AnyCommand[] {
  return allCommands(server, new ModuleSet(MODULES).commands());
}
