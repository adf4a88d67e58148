/** The keys as a tree of their prefixes. */

import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { counted, countText, sumOf } from '../lib/format.ts';
import { databaseIn, linkTo, type Route } from '../lib/route.ts';
import { escaped } from '../lib/bytes.ts';
import { Preview } from '../parts/bytes-view.tsx';
import { Card, Note, Progress } from '../parts/layout.tsx';
import { DatabaseField } from './database-field.tsx';
import { literal } from './find-keys.ts';
import { type Branch, PrefixTree } from './prefix-tree.ts';
import { scanKeys, ScanState, useScan, type Walk } from './scan.tsx';

/** The scan pauses after this many steps, which examine about 10,000 keys. */
const PAGE_STEPS = 21;

const SEPARATORS = [':', '/', '.', '-', '_', '|'];

/** Its results are the steps themselves, so that it pauses even if the user may see none of the keys. */
async function* fill(tree: PrefixTree, database: number): Walk<number> {
  const found: number[] = [];
  for await (const step of scanKeys(database)) {
    for (const key of step.found) tree.add(key);
    found.push(step.found.length);
    yield { ...step, found };
  }
}

export function PrefixesPage({ route }: { route: Route }): VNode {
  const database = databaseIn(route);
  const [separator, setSeparator] = useState(':');
  const tree = useMemo(() => new PrefixTree(separator), [separator, database]);
  const scan = useScan(() => fill(tree, database), [tree], PAGE_STEPS);
  const actions = (
    <>
      <label class="muted">
        Separator{' '}
        <select value={separator} onChange={({ currentTarget }) => setSeparator(currentTarget.value)}>
          {SEPARATORS.map((each) => (
            <option key={each}>{each}</option>
          ))}
        </select>
      </label>
      <DatabaseField
        database={database}
        onDatabase={(next) => (location.hash = linkTo(route.page, { database: next }))}
      />
    </>
  );
  return (
    <Card title="Prefixes" actions={actions}>
      <ScanState scan={scan} finished={`${counted(tree.root.keys, 'key')} in all`} />
      {!scan.isLast && <Note>The counts cover only the keys examined so far.</Note>}
      <Children branch={tree.root} total={tree.root.keys} database={database} />
    </Card>
  );
}

interface BranchProps {
  readonly branch: Branch;
  readonly total: number;
  readonly database: number;
}

function Children({ branch, total, database }: BranchProps): VNode {
  const children = [...branch.children.values()].sort((a, b) => b.keys - a.keys || (a.prefix < b.prefix ? -1 : 1));
  const rest = {
    'under prefixes that are not listed': branch.unlisted,
    'without a further prefix': branch.keys - branch.unlisted - sumOf(children, ({ keys }) => keys),
  };
  return (
    <ul class="tree">
      {children.map((child) => (
        <Row key={child.prefix} branch={child} total={total} database={database} />
      ))}
      {Object.entries(rest).map(
        ([label, keys]) =>
          keys > 0 && (
            <li key={label}>
              <div>
                <span />
                <i class="muted">{label}</i>
                <Share keys={keys} total={total} />
              </div>
            </li>
          ),
      )}
    </ul>
  );
}

function Row(props: BranchProps): VNode {
  const { branch, total, database } = props;
  const [isOpen, setOpen] = useState(false);
  return (
    <li>
      <div>
        {branch.children.size === 0 ? (
          <span />
        ) : (
          <button
            type="button"
            class="quiet"
            aria-label={`Prefixes under ${escaped(branch.prefix)}`}
            aria-expanded={isOpen}
            onClick={() => setOpen(!isOpen)}
          >
            {isOpen ? '−' : '+'}
          </button>
        )}
        <a href={linkTo('keys', { database, match: `${literal(branch.prefix)}*` })}>
          <Preview value={branch.prefix} />
        </a>
        <Share keys={branch.keys} total={total} />
      </div>
      {isOpen && <Children {...props} />}
    </li>
  );
}

function Share({ keys, total }: { keys: number; total: number }): VNode {
  return (
    <Progress label="Share of the keys" share={keys / total}>
      {countText(keys)}
    </Progress>
  );
}
