/** Ends what a client began earlier and may no longer do: a blocked command, a subscription, or MONITOR. */

import { Args } from '../../commands/args.ts';
import type { ErrorReply } from '../../commands/reply.ts';
import { bytesOf } from '../../util/bytes.ts';
import type { AnyCommand, Client, QueuedCommand } from '../client.ts';
import { topicKind } from '../pubsub/pubsub-topics.ts';
import { type AccessServer, denialOf, deny } from './access.ts';

/** What it needs of the server. */
export interface RevokingServer extends AccessServer {
  readonly blocked: { refuse(client: Client, why: (waiting: QueuedCommand) => ErrorReply | undefined): void };
  readonly commands: readonly AnyCommand[];
}

const SUBSCRIBING = [
  [topicKind.CHANNEL, false],
  [topicKind.SHARD, false],
  [topicKind.PATTERN, true],
] as const;

/** To be called when the permissions of the client's user may have changed. */
export function revokeLost(server: RevokingServer, client: Client): void {
  server.blocked.refuse(client, ({ command, args }) =>
    deny(server, client, { name: command.name, command, args }, 'request'),
  );
  // Messages cannot be refused one by one, so the connection is closed, as Redis does with a subscriber.
  if (hasLostChannel(client) || hasLostMonitor(server, client)) client.connection.closeAfterReply();
}

function hasLostChannel({ permissions, subscriptions }: Client): boolean {
  if (permissions === undefined || subscriptions === undefined) return false;
  return SUBSCRIBING.some(([kind, isPattern]) =>
    [...subscriptions.of(kind)].some((name) => !permissions.hasChannel(bytesOf(name), isPattern)),
  );
}

function hasLostMonitor({ commands, config }: RevokingServer, { permissions, monitor }: Client): boolean {
  if (permissions === undefined || !monitor) return false;
  const name = 'monitor';
  const command = commands.find((each) => each.name === name);
  return command !== undefined && denialOf(config, permissions, { name, command, args: Args.of(name) }) !== undefined;
}
