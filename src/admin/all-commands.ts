/** All rows of the command table except those of transactions, which the dispatcher adds. */

import type { Command } from '../commands/command.ts';
import { aclCommands } from './acl.ts';
import { bitmapCommands } from '../commands/strings/bitmap.ts';
import { clientCommands } from './client-commands.ts';
import { centreCommand } from './centre-command.ts';
import { clusterCommands } from './cluster.ts';
import { commandCommands } from './command-commands.ts';
import type { AnyCommand } from '../dispatch/client.ts';
import type { Server } from '../dispatch/server-state.ts';
import { commandsOf, type ServerCommand } from './server-command.ts';
import { configCommands } from './config-commands.ts';
import { connectionCommands } from './connection.ts';
import { debugCommands } from './debug.ts';
import { functionCommands } from './function.ts';
import { geoCommands } from '../commands/sorted-sets/geo.ts';
import { hashCommands } from '../commands/collections/hash.ts';
import { hotkeysCommands } from './hotkeys.ts';
import { hyperloglogCommands } from '../commands/strings/hyperloglog.ts';
import { infoCommands } from './info.ts';
import { jsonCommands } from '../commands/json/json.ts';
import { FAMILIES } from '../commands/families.ts';
import { keyCommands } from '../commands/keys/key.ts';
import { latencyCommands } from './latency.ts';
import { levelCommands } from './level-commands.ts';
import { listCommands } from '../commands/collections/list.ts';
import { memoryCommands } from './memory.ts';
import { monitorCommands } from './monitor.ts';
import { pubsubCommands } from './pubsub.ts';
import { rebalanceCommand } from './rebalance.ts';
import { repairCommands } from './repair.ts';
import { scriptCommands } from './script.ts';
import { serverCommands } from './server.ts';
import { setCommands } from '../commands/collections/set.ts';
import { siblingCommands } from './sibling-commands.ts';
import { acrossShards } from './every-shard.ts';
import { commandlogCommand } from './commandlog.ts';
import { slowlogCommands } from './slowlog.ts';
import { sortCommands } from '../commands/keys/sort.ts';
import { sortedSetCommands } from '../commands/sorted-sets/sorted-set.ts';
import { streamCommands } from '../commands/streams/stream.ts';
import { stringCommands } from '../commands/strings/string.ts';
import { refusingLinkedKeys } from '../commands/linked-refusals.ts';
import { acrossMachines } from './every-machine.ts';

/** The commands that modules add. */
export interface ModuleCommands {
  readonly aboutServer?: readonly ServerCommand[];
  readonly onData?: readonly Command[];
}

export function allCommands(
  server: Server,
  { aboutServer = [], onData = [] }: ModuleCommands = {},
): readonly AnyCommand[] {
  const { shard } = server.machine;
  const about = (rows: readonly ServerCommand[]): readonly AnyCommand[] =>
    commandsOf(server, acrossMachines(shard === undefined ? rows : acrossShards(rows, shard)));
  const rows: readonly AnyCommand[] = [
    ...stringCommands,
    ...hashCommands,
    ...listCommands,
    ...setCommands,
    ...sortedSetCommands,
    ...streamCommands,
    ...bitmapCommands,
    ...hyperloglogCommands,
    ...geoCommands,
    ...jsonCommands,
    ...FAMILIES.flatMap(({ commands }) => commands),
    ...sortCommands,
    ...about(pubsubCommands),
    ...about(scriptCommands),
    ...about(functionCommands),
    ...keyCommands,
    ...about(connectionCommands),
    ...about(clientCommands),
    ...about(configCommands),
    ...about(infoCommands),
    ...about(serverCommands),
    ...about([...slowlogCommands, commandlogCommand]),
    ...about(latencyCommands),
    ...about(hotkeysCommands),
    ...about(memoryCommands),
    ...about(levelCommands),
    ...about(repairCommands),
    ...about(siblingCommands),
    ...about(monitorCommands),
    ...about(commandCommands),
    ...about([...clusterCommands, centreCommand, rebalanceCommand]),
    ...about(aclCommands),
    ...about(debugCommands),
    ...onData,
    ...about(aboutServer),
  ];
  return rows.map((row) => refusingLinkedKeys(row));
}
