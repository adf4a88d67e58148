import { ModuleSet } from '../../src/kernel/module-set.ts';
import { MODULES } from '../../src/node/modules.ts';
import type { AnyCommand } from '../../src/run/client.ts';
import type { Server } from '../../src/run/server-state.ts';
import { allCommands } from '../../src/server/all-commands.ts';

/** The whole table. The modules are not created, so the commands that need their parts cannot run. */
export function commandsOfNode(server: Server): readonly AnyCommand[] {
  return allCommands(server, new ModuleSet(MODULES).commands());
}
