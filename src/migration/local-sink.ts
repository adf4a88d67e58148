/** Writes rows at this node: directly while it has its data alone, by commands where rows have several replicas. */

import type { Format } from '../rdb/format.ts';
import type { Dispatcher } from '../dispatch/dispatch.ts';
import type { Server } from '../dispatch/server-state.ts';
import { WritePace } from '../dispatch/write-pace.ts';
import { DirectRows } from './direct-rows.ts';
import { LocalStream } from './local-stream.ts';
import { RowCommands } from './row-commands.ts';
import type { RowOptions, RowSink } from './row-sink.ts';

/** `format`: of the file that the rows come from. `isNew`: as in `DirectRows`. */
export function localSink(
  { server, dispatcher }: { readonly server: Server; readonly dispatcher: Pick<Dispatcher, 'execute'> },
  options: RowOptions,
  { format, isNew }: { readonly format: () => Format; readonly isNew: boolean },
): RowSink {
  const { env } = server;
  const stream = new LocalStream(server, dispatcher);
  if (options.isOfSource === true) stream.actForSource();
  const others = new RowCommands({ stream, env, options, format });
  if (server.rows?.isShared === true) return others;
  return new DirectRows({ server, pace: new WritePace(server.keyspace.store, env.timers), options, others, isNew });
}
