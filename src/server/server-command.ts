/** Commands about connections and the server: their handlers may use the client and the whole server. */

import type { Command, RunSliced } from '../commands/command.ts';
import type { AnyCommand, Client, ClientContext } from '../run/client.ts';
import type { Server } from '../run/server-state.ts';

export interface ServerContext {
  readonly client: Client;
  readonly server: Server;
}

/** A row of the command table as the files of this folder write it. */
export type ServerCommand = Command<ServerContext>;

/** The rows for the table of this server. */
export function commandsOf(server: Server, rows: readonly ServerCommand[]): readonly AnyCommand[] {
  const sliced =
    (handler: RunSliced<ServerContext>): RunSliced<ClientContext> =>
    (view, args, { client }) =>
      handler(view, args, { client, server });
  return rows.map(({ run, runSliced, inScript, unwrap, subcommands, ...row }) => ({
    ...row,
    ...(run && { run: (view, args, { client }) => run(view, args, { client, server }) }),
    ...(runSliced && { runSliced: sliced(runSliced) }),
    ...(inScript && {
      inScript: ({ context, ask, ...query }) =>
        inScript({
          ...query,
          context: { client: context.client, server },
          ask: (handler) => ask(handler && sliced(handler)),
        }),
    }),
    ...(unwrap && { unwrap: (args, { client }) => unwrap(args, { client, server }) }),
    ...(subcommands && { subcommands: commandsOf(server, subcommands) }),
  }));
}
