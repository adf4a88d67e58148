/** What multi-key commands need from `ClusterRunner`. */

import type { Args } from '../commands/args.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import type { Run } from '../dispatch/effects/run.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import type { ClientCommand, RunDeps } from './client-command.ts';
import type { LongAnswers } from './long-answers.ts';
import type { RemoteStreams } from './remote-streams.ts';
import type { SystemRows } from './system/system-rows.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';
import type { CommandRelay } from './relay/relay.ts';
import type { SentScripts } from './sent-scripts.ts';

export interface SeveralRowsDeps extends RunDeps {
  readonly view: ClusterView;
  readonly relay: CommandRelay;
  readonly sent: SentScripts;
  readonly systemRows: SystemRows;
  readonly streams: RemoteStreams;
  readonly longAnswers: LongAnswers;
  /**
   * `underWay` counts the writes of this node's clients that are in flight. `transactions` counts their writing
   * transactions since the node started.
   */
  readonly writes: { underWay: number; transactions: number };
  part(client: Client, command: AnyCommand, args: Args, key: RowName | number): ClientCommand;
  rowAt(database: number, args: Args, i: number): RowName;
  deadlineMs(): number;
  runOnWhole(client: Client, command: AnyCommand, words: Args): Promise<Run>;
}
