/** Commands about connections and the server: their handlers may use the client and the whole server. */

import type { Command, RunSliced } from '../commands/command.ts';
import type { AnyCommand, Client, ClientContext } from '../dispatch/client.ts';
import type { Server } from '../dispatch/server-state.ts';

export interface ServerContext {
  readonly client: Client;
  readonly server: Server;
}

/** A row of the command table as the files of this folder write it. */
export type ServerCommand = Command<ServerContext>;

/** The rows for the table of this server. */
export function commandsOf(server: Server, rows: readonly ServerCommand[]): readonly AnyCommand[] {
  return withContext(rows, ({ client }: ClientContext) => ({ client, server }));
}

/** Gives the handlers of the rows a wider context than their callers have. */
export function withContext<Given, Wide>(
  rows: readonly Command<Wide>[],
  widen: (given: Given) => Wide,
): Command<Given>[] {
  const sliced =
    (handler: RunSliced<Wide>): RunSliced<Given> =>
    (view, args, context) =>
      handler(view, args, widen(context));
  return rows.map(({ run, runSliced, inScript, unwrap, subcommands, ...row }) => ({
    ...row,
    ...(run && { run: (view, args, context) => run(view, args, widen(context)) }),
    ...(runSliced && { runSliced: sliced(runSliced) }),
    ...(inScript && {
      inScript: ({ context, compute, ...query }) =>
        inScript({
          ...query,
          context: widen(context),
          compute: (topic, work) => compute(topic, (view, args, given) => work(view, args, widen(given))),
        }),
    }),
    ...(unwrap && { unwrap: (args, context) => unwrap(args, widen(context)) }),
    ...(subcommands && { subcommands: withContext(subcommands, widen) }),
  }));
}
