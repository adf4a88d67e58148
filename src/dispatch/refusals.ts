/** The gate that every command of a client passes: why it is refused before it runs, with Redis's texts. */

import { deny } from './acl/access.ts';
import { isRestricted } from './acl/key-access.ts';
import { USERS_KEY } from './acl/acl-users.ts';
import { isWrite } from '../commands/command.ts';
import type { Args } from '../commands/args.ts';
import type { AnyCommand, Client, ClientContext } from './client.ts';
import { NO_AUTH, onlySubscribing, wrongArity } from '../commands/errors.ts';
import { ErrorReply } from '../commands/reply.ts';
import { refusedWrites } from './disk-room.ts';
import { isRefusedWhenFull, OOM } from './oom.ts';
import { definesIndex, READ_ONLY } from './following.ts';
import { isForGuests, isGuest } from './sentinel-port.ts';
import type { Server } from './server-state.ts';
import type { CommandTable } from '../commands/table.ts';

/** Length of the arguments that the error for an unknown command quotes, as in Redis. */
const QUOTED_ARGUMENTS_LENGTH = 128;

/**
 * In RESP2 replies look like messages, so a subscriber may send only commands whose replies can be distinguished from
 * messages.
 */
function isRefusedToSubscriber(client: Client, command: AnyCommand): boolean {
  return client.subscriptions !== undefined && client.protocol === 2 && command.isForSubscribers !== true;
}

/** Users do not come from a source, so a replica may change them. */
function isOnUsers(command: AnyCommand): boolean {
  return command.systemRow === USERS_KEY;
}

export class Refusals {
  private readonly server: Server;
  private readonly table: CommandTable<ClientContext>;

  constructor(server: Server, table: CommandTable<ClientContext>) {
    this.server = server;
    this.table = table;
  }

  /** Why the command may not run, in Redis's order of checks. Returns undefined if it may. */
  of(client: Client, command: AnyCommand | undefined, args: Args): ErrorReply | undefined {
    if (command === undefined) return this.unknown(args);
    const { arity } = command;
    if (arity > 0 ? args.count !== arity : args.count < -arity) {
      return new ErrorReply(wrongArity(this.fullName(command, args)));
    }
    if (!client.authenticated && this.needsLogin(client, command, args)) return new ErrorReply(NO_AUTH);
    const denied = this.ofUser(client, command, args);
    if (denied !== undefined) return denied;
    if (client.queue !== undefined && command.flags.includes('no_multi')) {
      return new ErrorReply('ERR Command not allowed inside a transaction');
    }
    const gated = this.server.modules?.refusal(client, command, args);
    if (gated !== undefined) return gated;
    if (isRefusedToSubscriber(client, command)) return new ErrorReply(onlySubscribing(this.fullName(command, args)));
    return this.ofState(client, command, args);
  }

  /** Like `of`, for a command that has passed it and then waited. */
  afterWait(client: Client, command: AnyCommand, args: Args): ErrorReply | undefined {
    if (client.isPaused) return new ErrorReply('ERR the node is shutting down');
    return this.ofUser(client, command, args) ?? this.ofState(client, command, args);
  }

  /** Marks the commands in the client's MULTI queue that its user may no longer run. */
  markRevoked(client: Client): void {
    if (!isRestricted(client) || client.queueFailed) return;
    client.queue = client.queue?.map((queued) => {
      const { command, args } = queued;
      const denied = deny(this.server, client, { name: this.fullName(command, args), command, args }, 'exec');
      return denied === undefined ? queued : { ...queued, denied };
    });
  }

  private needsLogin(client: Client, command: AnyCommand, args: Args): boolean {
    if (command.flags.includes('no_auth')) return false;
    return !isGuest(this.server.config, client) || !isForGuests(this.fullName(command, args));
  }

  private ofUser(client: Client, command: AnyCommand, args: Args): ErrorReply | undefined {
    if (!isRestricted(client)) return undefined;
    // ACL LOG shows the client with the command that it was refused.
    client.lastCommand = command;
    return deny(this.server, client, { name: this.fullName(command, args), command, args }, 'request');
  }

  private ofState(client: Client, command: AnyCommand, args: Args): ErrorReply | undefined {
    return this.ofMemory(client, command, args) ?? this.ofWrite(client, command, args) ?? this.ofBusyScript(command);
  }

  private ofMemory(client: Client, command: AnyCommand, args: Args): ErrorReply | undefined {
    const { eviction, scripts } = this.server;
    return eviction.isFull && isRefusedWhenFull(scripts, client, command, args) ? new ErrorReply(OOM) : undefined;
  }

  ofBusyScript(command: AnyCommand): ErrorReply | undefined {
    const { busy, env } = this.server;
    return busy.isOn ? busy.refusal(command, env.clock.monotonicUs()) : undefined;
  }

  /** Why the command cannot write now. Returns undefined if it can, or is not a write. */
  private ofWrite(client: Client, command: AnyCommand, args: Args): ErrorReply | undefined {
    const writes =
      command.runs === 'queue' ? client.queue?.some((queued) => isWrite(queued.command)) : isWrite(command);
    if (writes !== true) return undefined;
    if (this.server.following.isOn && !client.isSource && !isOnUsers(command) && !definesIndex(command))
      return new ErrorReply(READ_ONLY);
    const refused = this.server.keyspace.store.refusal;
    // An overload is temporary: the command waits for it (`untilWritable`).
    return refused?.code === 'closing'
      ? new ErrorReply(refusedWrites(refused.message))
      : this.server.diskRoom.refusal(client, command, args);
  }

  private unknown(args: Args): ErrorReply {
    const container = this.table.find(args.bytes, args.starts[0] as number, args.ends[0] as number);
    if (container === undefined) return unknownCommand(args);
    return new ErrorReply(`ERR unknown subcommand '${quotedWord(args, 1)}'. Try ${container.name.toUpperCase()} HELP.`);
  }

  /** The full name: `get`, or `config|get` for a subcommand. */
  private fullName(command: AnyCommand, args: Args): string {
    const container = this.table.find(args.bytes, args.starts[0] as number, args.ends[0] as number);
    return container === undefined || container === command ? command.name : `${container.name}|${command.name}`;
  }
}

/** While a restore or REPLICAOF loads the keys, tools and operators still need to see the cluster. */
export function worksWhileLoading(command: AnyCommand): boolean {
  return command.flags.includes('loading') || (command.doc.group === 'cluster' && !command.name.endsWith('keysinslot'));
}

export function unknownCommand(args: Args): ErrorReply {
  let quoted = '';
  for (let i = 1; i < args.count && quoted.length < QUOTED_ARGUMENTS_LENGTH; i++) {
    quoted += `'${quotedWord(args, i).slice(0, QUOTED_ARGUMENTS_LENGTH - quoted.length)}' `;
  }
  return new ErrorReply(`ERR unknown command '${quotedWord(args, 0)}', with args beginning with: ${quoted}`);
}

/** An argument as Redis quotes it in errors: up to its first zero byte, and limited in length. */
function quotedWord(args: Args, i: number): string {
  return args.text(i).split('\0', 1).join('').slice(0, QUOTED_ARGUMENTS_LENGTH);
}
