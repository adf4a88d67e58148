/** The query box for secondary indexes. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { Value } from '../../src/console/api.ts';
import { bytesOf, textOf, wordsOf } from '../lib/bytes.ts';
import { counted, countText, microsText } from '../lib/format.ts';
import { useLoad } from '../lib/hooks.ts';
import { bytesIn, checked, isList, listIn, numberIn, pairsIn, ReplyMap } from '../lib/replies.ts';
import { call, run } from '../lib/server.ts';
import { KeyLink, Preview, ValueBlock } from '../parts/bytes-view.tsx';
import { Await, Badge, Card, type Column, Note, Pager, Progress, Table } from '../parts/layout.tsx';

const PAGE_RESULTS = 20;

interface Query {
  readonly index: string;
  readonly text: string;
  /** Further arguments of FT.SEARCH, as on a command line. */
  readonly options: string;
  readonly offset: number;
}

export function SearchPage(): VNode {
  const indexes = useLoad(async () => listIn(await call(['FT._LIST'])).map(bytesIn), []);
  const [query, setQuery] = useState<Query | undefined>(undefined);
  return (
    <>
      <Card title="Search">
        <Await loaded={indexes}>
          {(names) =>
            names.length === 0 ? (
              <Note>There is no index. Create one with FT.CREATE.</Note>
            ) : (
              <QueryForm indexes={names} onQuery={setQuery} />
            )
          }
        </Await>
      </Card>
      {query && <Results query={query} onOffset={(offset) => setQuery({ ...query, offset })} />}
    </>
  );
}

function QueryForm({ indexes, onQuery }: { indexes: readonly string[]; onQuery(query: Query): void }): VNode {
  const [draft, setDraft] = useState({ index: indexes[0] ?? '', text: '', options: '' });
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    onQuery({ ...draft, offset: 0 });
  };
  const field = (name: 'text' | 'options', label: string, placeholder: string): VNode => (
    <label class="field">
      {label}
      <input
        type="text"
        class="code"
        placeholder={placeholder}
        spellcheck={false}
        autocapitalize="off"
        onInput={({ currentTarget }) => setDraft({ ...draft, [name]: currentTarget.value })}
      />
    </label>
  );
  return (
    <>
      <form class="row" role="search" onSubmit={onSubmit}>
        <select
          aria-label="Index"
          onChange={({ currentTarget }) => setDraft({ ...draft, index: indexes[currentTarget.selectedIndex] ?? '' })}
        >
          {indexes.map((name) => (
            <option key={name}>{textOf(name)}</option>
          ))}
        </select>
        {field('text', 'Query', '@kind:{road} @price:[500 1500]')}
        {field('options', 'Options', 'SORTBY price DESC')}
        <button type="submit" class="primary">
          Search
        </button>
      </form>
      <Schema index={draft.index} />
    </>
  );
}

function Schema({ index }: { index: string }): VNode {
  return (
    <Await loaded={useLoad(async () => new ReplyMap(await call(['FT.INFO', index])), [index])}>
      {(info) => (
        <div class="schema">
          <span class="muted">{counted(info.number('num_docs'), 'document')}</span>
          {info.list('attributes').map((each, i) => {
            const attribute = new ReplyMap(each);
            return (
              <Badge key={i}>
                @{attribute.text('attribute')} {attribute.text('type').toLowerCase()}
              </Badge>
            );
          })}
          {info.number('percent_indexed') < 1 && <Progress label="Indexed" share={info.number('percent_indexed')} />}
        </div>
      )}
    </Await>
  );
}

interface Match {
  readonly key: string;
  readonly fields: Value;
}

interface Found {
  readonly total: number;
  readonly matches: readonly Match[];
  readonly plan: string;
  readonly tookUs: number;
}

async function search({ index, text, options, offset }: Query): Promise<Found> {
  const extra = wordsOf(options);
  const has = (option: string): boolean => extra.some((word) => word.toUpperCase() === option);
  const words = [index, bytesOf(text.trim() || '*'), ...extra, ...(has('DIALECT') ? [] : ['DIALECT', '2'])];
  const startMs = performance.now();
  const [reply, plan] = await run([
    ['FT.SEARCH', ...words, 'LIMIT', String(offset), String(PAGE_RESULTS)],
    ['FT.EXPLAIN', ...words],
  ]);
  const [total, ...items] = listIn(checked(reply));
  // Each of these options adds a value between a key and its fields.
  const extras = ['WITHSCORES', 'WITHPAYLOADS', 'WITHSORTKEYS'].filter(has);
  const matches: Match[] = [];
  for (let i = 0; i < items.length;) {
    const key = bytesIn(items[i++]);
    const added = extras.flatMap((option) => [option.slice('WITH'.length, -1).toLowerCase(), items[i++] ?? null]);
    const hasFields = isList(items[i]) || items[i] === null;
    matches.push({ key, fields: [...added, ...listIn(hasFields ? items[i++] : [])] });
  }
  return { total: numberIn(total), matches, plan: bytesIn(plan), tookUs: 1000 * (performance.now() - startMs) };
}

const COLUMNS: readonly Column<Match>[] = [
  { title: 'Key', cell: ({ key }) => <KeyLink name={{ database: 0, key }} /> },
  {
    title: 'Fields',
    kind: 'wide',
    cell: ({ fields }) => (
      <dl class="pairs">
        {pairsIn(fields).map(([name, value], i) => (
          <div key={i}>
            <dt>
              <Preview value={name} />
            </dt>
            <dd>
              <Preview value={value} />
            </dd>
          </div>
        ))}
      </dl>
    ),
  },
];

function Results({ query, onOffset }: { query: Query; onOffset(offset: number): void }): VNode {
  const { offset } = query;
  const loaded = useLoad(() => search(query), [query]);
  // The matches of an earlier query must not be mistaken for those of one that has failed.
  const shown = loaded.error === undefined ? loaded : { ...loaded, value: undefined };
  return (
    <Card title="Results">
      <Await loaded={shown}>
        {({ total, matches, plan, tookUs }) => (
          <>
            <p role="status">
              {counted(total, 'match', 'matches')} <span class="muted">in {microsText(tookUs)}</span>
            </p>
            {matches.length > 0 && <Table columns={COLUMNS} rows={matches} />}
            <Pager
              onPrevious={offset > 0 ? () => onOffset(offset - PAGE_RESULTS) : undefined}
              onNext={offset + PAGE_RESULTS < total ? () => onOffset(offset + PAGE_RESULTS) : undefined}
            >
              {countText(offset + 1)} to {countText(offset + matches.length)}
            </Pager>
            {plan !== '' && (
              <details>
                <summary>Plan</summary>
                <ValueBlock bytes={plan} />
              </details>
            )}
          </>
        )}
      </Await>
    </Card>
  );
}
