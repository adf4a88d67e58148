/** Finds the biggest keys by asking for the size of every key, as `redis-cli --memkeys` does. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { sizeText } from '../lib/format.ts';
import { checked, numberIn } from '../lib/replies.ts';
import type { KeyName } from '../lib/route.ts';
import { run } from '../lib/server.ts';
import { KeyLink } from '../parts/bytes-view.tsx';
import { Card, type Column, Note, Progress, Table } from '../parts/layout.tsx';
import { DatabaseField } from './database-field.tsx';
import { scanKeys, ScanState, useScan, type Walk } from './scan.tsx';

const SHOWN_KEYS = 10;

interface BigKey extends KeyName {
  readonly bytes: number;
}

async function* biggestKeys(database: number): Walk<BigKey> {
  let found: readonly BigKey[] = [];
  for await (const step of scanKeys(database)) {
    const commands = step.found.map((key) => ['MEMORY', 'USAGE', key]);
    const sizes = await run(commands, { database });
    const keys = step.found.map((key, i) => ({ database, key, bytes: numberIn(checked(sizes[i])) }));
    found = [...found, ...keys].sort((a, b) => b.bytes - a.bytes).slice(0, SHOWN_KEYS);
    yield { ...step, found };
  }
}

export function BigKeys(): VNode {
  const [database, setDatabase] = useState(0);
  const [request, setRequest] = useState<{ readonly database: number } | undefined>(undefined);
  const actions = (
    <>
      <DatabaseField database={database} onDatabase={setDatabase} />
      <button type="button" onClick={() => setRequest({ database })}>
        Scan
      </button>
    </>
  );
  return (
    <Card title="Big keys" actions={actions}>
      {request === undefined ? (
        <Note>A scan asks for the size of every key. It runs in short steps, and you can stop it.</Note>
      ) : (
        <Results request={request} />
      )}
    </Card>
  );
}

function Results({ request }: { request: { readonly database: number } }): VNode {
  const scan = useScan(() => biggestKeys(request.database), [request], Infinity);
  const columns: Column<BigKey>[] = [
    { title: 'Key', kind: 'wide', cell: (name) => <KeyLink name={name} /> },
    {
      title: 'Size',
      cell: ({ bytes }) => (
        <Progress label="Compared with the biggest key" share={bytes / (scan.found[0]?.bytes || 1)}>
          {sizeText(bytes)}
        </Progress>
      ),
    },
  ];
  return (
    <>
      {scan.found.length > 0 && <Table columns={columns} rows={scan.found} />}
      <ScanState scan={scan} finished="All keys examined" />
    </>
  );
}
