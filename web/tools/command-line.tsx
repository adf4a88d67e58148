/** A command line. Its lines may contain passwords, so they are kept only while the page is shown. */

import type { VNode } from 'preact';
import { useRef, useState } from 'preact/hooks';
import type { Value } from '../../src/console/api.ts';
import { DatabaseField } from '../keys/database-field.tsx';
import { bytesOf, escaped, isPlainText, textOf, wordsOf } from '../lib/bytes.ts';
import { counted, messageOf, sizeText } from '../lib/format.ts';
import { useWork } from '../lib/hooks.ts';
import { isFailure, isList, isPart } from '../lib/replies.ts';
import { runTyped } from '../lib/server.ts';
import { Card, Note } from '../parts/layout.tsx';

const KEPT_ENTRIES = 50;
const SHOWN_LINES = 2_000;

interface Entry {
  readonly line: string;
  readonly database: number;
  readonly reply: string;
  readonly isError: boolean;
}

export function CommandPage(): VNode {
  const [line, setLine] = useState('');
  const [database, setDatabase] = useState(0);
  /** The latest comes first. */
  const [entries, setEntries] = useState<readonly Entry[]>([]);
  const recalled = useRef(-1);
  const work = useWork();

  const execute = async (): Promise<Value> => {
    const command = wordsOf(line);
    // Each command has a client of its own, so the page remembers the database.
    const selected = /^select (\d+)$/i.exec(command.join(' '))?.[1];
    if (selected === undefined) return runTyped({ command, database });
    await runTyped({ command: ['PING'], database: Number(selected) });
    setDatabase(Number(selected));
    return 'OK';
  };
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    if (line.trim() === '') return;
    work.start(async () => {
      setLine('');
      recalled.current = -1;
      const value = await execute().catch((error: unknown) => ({ error: bytesOf(messageOf(error)) }));
      const entry = { line, database, reply: replyText(value), isError: isFailure(value) };
      setEntries((before) => [entry, ...before].slice(0, KEPT_ENTRIES));
    });
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const step = { ArrowUp: 1, ArrowDown: -1 }[event.key];
    if (step === undefined) return;
    event.preventDefault();
    recalled.current = Math.max(-1, Math.min(entries.length - 1, recalled.current + step));
    setLine(entries[recalled.current]?.line ?? '');
  };

  return (
    <Card title="Command line" actions={<DatabaseField database={database} onDatabase={setDatabase} />}>
      <form class="row" onSubmit={onSubmit}>
        <label class="field">
          Command
          <input
            type="text"
            class="code"
            placeholder="GET greeting"
            value={line}
            spellcheck={false}
            autocapitalize="off"
            autocomplete="off"
            onKeyDown={onKeyDown}
            onInput={({ currentTarget }) => setLine(currentTarget.value)}
          />
        </label>
        <button type="submit" class="primary" aria-disabled={work.isBusy}>
          Run
        </button>
      </form>
      <Note>
        A command runs at once with your permissions, even if it deletes data. Quote arguments as in redis-cli. ↑
        recalls earlier lines.
      </Note>
      <div class="transcript" role="log">
        {entries.map((entry) => (
          <div key={entry}>
            <p class="bytes muted">
              {entry.database !== 0 && `[${entry.database}]`}&gt; {entry.line}
            </p>
            <pre class={entry.isError ? 'bytes problem' : 'bytes value'}>{entry.reply}</pre>
          </div>
        ))}
      </div>
    </Card>
  );
}

function replyText(value: Value): string {
  // A report such as that of INFO is shown as text.
  const report = typeof value === 'string' && value.endsWith('\n') ? value.replaceAll('\r\n', '\n') : '';
  const lines = report.trim() !== '' && isPlainText(report, true) ? textOf(report).split('\n') : linesOf(value);
  const rest = lines.length > SHOWN_LINES ? [`… and ${counted(lines.length - SHOWN_LINES, 'more line')}`] : [];
  return [...lines.slice(0, SHOWN_LINES), ...rest].join('\n');
}

/** A reply in the notation of redis-cli. */
function linesOf(value: Value): string[] {
  if (value === null) return ['(nil)'];
  if (typeof value === 'number') return [`(integer) ${value}`];
  if (isFailure(value)) return [`(error) ${textOf(value.error)}`];
  if (isPart(value)) return [...linesOf(value.part), `… of ${sizeText(value.bytes)}`];
  if (!isList(value)) return [`"${escaped(value).replaceAll('"', '\\"')}"`];
  if (value.length === 0) return ['(empty array)'];
  const width = `${value.length}) `.length;
  return value.flatMap((item, i) =>
    linesOf(item).map((text, row) => (row === 0 ? `${i + 1}) ` : '').padStart(width) + text),
  );
}
