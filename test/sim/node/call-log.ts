/** Records every command of the simulated clients: where it went, how long it waited, and its reply. */

import type { EventLoop } from '../event-loop.ts';
import type { ReplyText } from './operation.ts';
import type { RespObserver } from './resp-client.ts';

export interface Call {
  readonly client: string;
  readonly node: string;
  /** For the delivery of a message, the node at which it was published. */
  readonly origin?: string;
  readonly text: string;
  readonly startMs: number;
  readonly endMs: number;
  /** The timeout of a blocking command, which it may wait in addition. */
  readonly blockMs: number;
  /** Undefined if the connection ended first. */
  readonly reply: ReplyText | undefined;
}

export class CallLog {
  readonly calls: Call[] = [];
  private readonly loop: EventLoop;

  constructor(loop: EventLoop) {
    this.loop = loop;
  }

  get nowMs(): number {
    return this.loop.nowUs / 1000;
  }

  /** Returns the observer of one connection. The wait of a pipelined command begins with the reply before it. */
  observer(client: string, node: string): RespObserver {
    const unanswered: Pick<Call, 'text' | 'blockMs'>[] = [];
    let startMs = 0;
    const record = (reply: ReplyText | undefined): void => {
      const [command] = unanswered.splice(0, reply === undefined ? unanswered.length : 1);
      if (command !== undefined) this.calls.push({ ...command, client, node, startMs, endMs: this.nowMs, reply });
      startMs = this.nowMs;
    };
    return {
      onSend: (commands) => {
        if (unanswered.length === 0) startMs = this.nowMs;
        const all = commands.map((words) => words.map(abbreviated).join(' ')).join('; ');
        for (const [i, words] of commands.entries())
          unanswered.push({ text: commands.length === 1 ? all : `#${i + 1} of ${all}`, blockMs: blockMsOf(words) });
      },
      onReply: record,
      onEnd: () => record(undefined),
    };
  }
}

const SHOWN_BYTES = 24;

/** Shortens values and scripts. */
function abbreviated(word: string): string {
  return word.length <= SHOWN_BYTES ? word : `…${word.slice(-SHOWN_BYTES).replaceAll('\n', ' ')}`;
}

function blockMsOf(words: readonly string[]): number {
  const [name = ''] = words;
  if (['BLPOP', 'BRPOP', 'BLMOVE'].includes(name)) return 1000 * Number(words.at(-1));
  if (name === 'BLMPOP') return 1000 * Number(words[1]);
  return words.includes('BLOCK') ? Number(words[words.indexOf('BLOCK') + 1]) : 0;
}
