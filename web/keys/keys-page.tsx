/** The key browser: a list of keys, and beside it the key that the address names. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { counted } from '../lib/format.ts';
import { useWork } from '../lib/hooks.ts';
import { databaseIn, keyIn, linkTo, type Route } from '../lib/route.ts';
import { BytesField, bytesOfDraft, draftOf } from '../parts/bytes-field.tsx';
import { Preview } from '../parts/bytes-view.tsx';
import { Opener } from '../parts/dialog.tsx';
import { Badge, Card, Note, Problem } from '../parts/layout.tsx';
import { DatabaseField } from './database-field.tsx';
import { findKeys, type ListedKey } from './find-keys.ts';
import { KEY_TYPES, typeLabel } from './key-types.ts';
import { KeyView } from './key-view.tsx';
import { NewKey } from './new-key.tsx';
import { ScanState, useScan } from './scan.tsx';

const PAGE_KEYS = 50;

export const KeysPage = ({ route }: { route: Route }): VNode => <Browser route={route} onlySiblings={false} />;
export const SiblingsPage = ({ route }: { route: Route }): VNode => <Browser route={route} onlySiblings />;

function Browser({ route, onlySiblings }: { route: Route; onlySiblings: boolean }): VNode {
  const { page } = route;
  const database = databaseIn(route);
  const key = keyIn(route);
  const [filter, setFilter] = useState({ text: keyIn(route, 'match') ?? '', type: '' });
  const scan = useScan(() => findKeys({ ...filter, database, onlySiblings }), [filter, database], PAGE_KEYS);
  const refresh = (): void => setFilter({ ...filter });
  const show = (shown?: string): void => {
    location.hash = linkTo(page, { database, ...(shown !== undefined && { key: shown }) });
    refresh();
  };
  const actions = (
    <>
      <DatabaseField database={database} onDatabase={(next) => (location.hash = linkTo(page, { database: next }))} />
      {!onlySiblings && (
        <Opener label="New key">{(close) => <NewKey database={database} onCreated={show} onClose={close} />}</Opener>
      )}
    </>
  );
  return (
    <div class={key === undefined ? 'browser' : 'browser open'}>
      <Card title={onlySiblings ? 'Keys with siblings' : 'Keys'} actions={actions}>
        <FilterForm initial={filter.text} hasTypes={!onlySiblings} onFilter={setFilter} />
        <ul class="key-list" onKeyDown={followArrows}>
          {scan.found.map((listed) => (
            <li key={listed.key}>
              <a href={linkTo(page, { database, key: listed.key })} aria-current={listed.key === key}>
                <Preview value={listed.key} />
                <TypeBadge listed={listed} />
              </a>
            </li>
          ))}
        </ul>
        <ScanState scan={scan} finished={counted(scan.found.length, 'key')} />
      </Card>
      {key === undefined ? (
        <div class="card placeholder">
          <Note>
            {onlySiblings
              ? 'Under the policy CONFLICT SIBLINGS, concurrent writes stay side by side. Choose a key to resolve them.'
              : 'Choose a key to read or change it.'}
          </Note>
        </div>
      ) : (
        <KeyView
          key={linkTo(page, { database, key })}
          name={{ database, key }}
          back={linkTo(page, { database })}
          onMoved={show}
          onResolved={refresh}
        />
      )}
    </div>
  );
}

function TypeBadge({ listed: { type, siblings } }: { listed: ListedKey }): VNode {
  return siblings > 1 ? <Badge tone="warn">{siblings} siblings</Badge> : <Badge>{typeLabel(type)}</Badge>;
}

function FilterForm(props: {
  initial: string;
  hasTypes: boolean;
  onFilter(filter: { text: string; type: string }): void;
}): VNode {
  const [draft, setDraft] = useState(draftOf(props.initial));
  const [type, setType] = useState('');
  const work = useWork();
  const apply = (chosen: string): void => {
    setType(chosen);
    work.start(async () => props.onFilter({ text: bytesOfDraft(draft), type: chosen }));
  };
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    apply(type);
  };
  return (
    <form class="row" role="search" onSubmit={onSubmit}>
      <BytesField label="Name" placeholder="text or user:*" draft={draft} onDraft={setDraft} />
      {props.hasTypes && (
        <select aria-label="Type" value={type} onChange={({ currentTarget }) => apply(currentTarget.value)}>
          <option value="">all types</option>
          {[...KEY_TYPES].map(([name, { label }]) => (
            <option key={name} value={name}>
              {label}
            </option>
          ))}
        </select>
      )}
      <button type="submit">Find</button>
      <Problem error={work.error} />
    </form>
  );
}

function followArrows(event: KeyboardEvent): void {
  if (!(event.target instanceof Element) || !['ArrowDown', 'ArrowUp'].includes(event.key)) return;
  event.preventDefault();
  const item = event.target.closest('li');
  (event.key === 'ArrowDown' ? item?.nextElementSibling : item?.previousElementSibling)?.querySelector('a')?.focus();
}
