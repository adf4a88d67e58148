/**
 * Cleans up after a shard that ends while Node's `cluster` module is handing a connection to it. The module waits for the
 * shard's acknowledgement for ever, so the supervisor keeps the connection open and nobody serves it. The module also
 * misses the end of the channel, and may hand the shard further connections.
 *
 * Node.js has no public interface for this, so the code below watches the module's own messages.
 */

import type { ChildProcess } from 'node:child_process';

interface ClusterMessage {
  readonly act?: string;
  readonly seq?: number;
  /** The `seq` of the message that this one acknowledges. */
  readonly ack?: number;
}

/** Disconnects the clients that were on their way to the process when it ended, like those that it had accepted. */
export function closeLostHandovers(child: ChildProcess): void {
  // A process that could not be spawned has no channel.
  if (!child.connected) return;
  const onTheirWay = new Map<number | undefined, { close(): void }>();
  const send = child.send.bind(child) as (message: ClusterMessage, second: unknown, third: unknown) => boolean;
  child.send = ((message: ClusterMessage, second: unknown, third: unknown) => {
    if (message.act === 'newconn') onTheirWay.set(message.seq, second as { close(): void });
    return send(message, second, third);
  }) as ChildProcess['send'];
  child.on('internalMessage', ({ ack }: ClusterMessage) => onTheirWay.delete(ack));
  // Node.js calls this method at the end of the channel. It delivers the last messages before it settles any promise.
  const disconnect = child.disconnect.bind(child);
  child.disconnect = () => {
    disconnect();
    void Promise.resolve().then(() => {
      if (onTheirWay.size > 0) child.emit('disconnect');
      for (const connection of onTheirWay.values()) connection.close();
      onTheirWay.clear();
    });
  };
}
