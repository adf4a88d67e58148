/** The interfaces between the RESP server and the layer above it. */

import type { Args } from '../commands/args.ts';
import type { ClientConnection } from '../dispatch/client-connection.ts';
import type { AfterPending, PendingReply } from '../dispatch/pending-reply.ts';
import type { ErrorReply, Reply } from '../commands/reply.ts';

/** The layer above, which knows what commands mean. Nothing here may throw, except because of a bug. */
export interface CommandPort<Client> {
  /** A connection was accepted. An `ErrorReply` refuses it: the text is sent and the connection closed. */
  open(connection: ClientConnection): Client | ErrorReply;
  /** `onRequest` will probably be called for these keys in a moment. The ranges are valid until the call returns. */
  expect(client: Client, keys: Args): void;
  /** Like `expect`, while an earlier command of the client waits. If it waits for the disk, these keys can be read meanwhile. */
  readAhead?(client: Client, keys: Args): void;
  /**
   * Runs one command and replies now or later. Later commands of this client wait for a promise, but not for a
   * `PendingReply`. `AfterPending` asks to be called again with the same arguments once the replies in progress are
   * sent.
   *
   * `args` and all views of it are valid only until `onRequest` returns, even if it returns a promise: the memory is
   * the read buffer of all connections. To keep them longer, call `args.copy()`.
   *
   * `follows`: the command arrived together with the previous one, and is run right after it.
   */
  onRequest(client: Client, args: Args, follows: boolean): Reply | Promise<Reply> | PendingReply | AfterPending;
  /**
   * Whether the command is load, which admission control may refuse. Other commands, such as PING and INFO, are never
   * refused and rarely wait. Called only while the node is overloaded.
   */
  isLoad(client: Client, args: Args): boolean;
  /** Returns the error for a command that is not run because the node is overloaded. Requires: `isLoad`. */
  refuse(client: Client, args: Args): ErrorReply;
  /**
   * The highest sequence of the store that the last command has read or written; 0 for none. Called right after
   * `onRequest`, and for a promised reply when it has settled. Other commands may have run by then, so the result must
   * cover all of them (the highest of all does).
   */
  sequenceToAwait(): number;
  /** Returns the error to send instead of this one, or undefined to close the connection in its place. */
  shownError?(client: Client, error: ErrorReply): ErrorReply | undefined;
  /** The connection ends once its replies are sent, which may take a while: it gets no more messages. */
  leaving?(client: Client): void;
  /** The connection is gone, or has sent its last reply. Called once for each client that `open` returned. */
  closed(client: Client): void;
}

/** When replies may be sent: what a client sees must be as durable as the configuration asks. */
export interface Release {
  /** Called once at the end of each tick that has output, before any of it is sent: the WAL group is written here. */
  beforeReplies(): void;
  /** Replies that wait for a sequence up to this one may be sent. */
  durableSequence(): number;
  /** Calls `listener` whenever `durableSequence` has grown, until the returned function is called. */
  onDurable(listener: () => void): () => void;
}
