/** The keys as a tree of their prefixes. */

import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { type Branch, childrenOf, PrefixTree } from '../../src/util/prefix-tree.ts';
import { counted, countText, sizeText, sumOf } from '../lib/format.ts';
import { run } from '../lib/server.ts';
import { databaseIn, linkTo, type Route } from '../lib/route.ts';
import { escaped } from '../lib/bytes.ts';
import { Preview } from '../parts/bytes-view.tsx';
import { Card, Note, Progress } from '../parts/layout.tsx';
import { DatabaseField } from './database-field.tsx';
import { literal } from './find-keys.ts';
import { scanKeys, ScanState, useScan, type Walk } from './scan.tsx';

/** The scan pauses after this many steps, which examine about 10,000 keys. */
const PAGE_STEPS = 21;

const SEPARATORS = [':', '/', '.', '-', '_', '|'];

/** Its results are the steps themselves, so that it pauses even if the user may see none of the keys. */
async function* fill(tree: PrefixTree, database: number): Walk<number> {
  const found: number[] = [];
  // A user who may only list keys still gets their numbers.
  const amountIn = (reply: unknown): number => (typeof reply === 'number' ? reply : 0);
  tree.total = { keys: amountIn((await run([['DBSIZE']], { database }))[0]), atMs: performance.now() };
  for await (const step of scanKeys(database)) {
    const commands = step.found.map((key) => ['MEMORY', 'USAGE', key]);
    const sizes = commands.length === 0 ? [] : await run(commands, { database });
    for (const [i, key] of step.found.entries()) tree.add(key, amountIn(sizes[i]));
    if (step.isLast) tree.total = { ...tree.total, keys: tree.root.keys };
    found.push(step.found.length);
    yield { ...step, found };
  }
}

export function PrefixesPage({ route }: { route: Route }): VNode {
  const database = databaseIn(route);
  const [separator, setSeparator] = useState(':');
  const trees = useMemo(() => [new PrefixTree(separator)], [separator, database]);
  const [, setScans] = useState(0);
  const [tree, earlier] = trees as [PrefixTree, PrefixTree?];
  const scanAgain = (): void => {
    trees.splice(0, trees.length, new PrefixTree(separator), tree);
    setScans((count) => count + 1);
  };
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
      {!scan.isLast && (
        <Note>The counts cover only the keys examined so far. The sizes are estimates for all keys.</Note>
      )}
      <button type="button" disabled={scan.isRunning} onClick={scanAgain}>
        Measure growth
      </button>
      <Children branch={tree.root} tree={tree} earlier={earlier} database={database} />
    </Card>
  );
}

interface BranchProps {
  readonly branch: Branch;
  readonly tree: PrefixTree;
  /** The previous scan, with which the growth is measured. */
  readonly earlier: PrefixTree | undefined;
  readonly database: number;
}

function Children(props: BranchProps): VNode {
  const { branch } = props;
  const children = childrenOf(branch);
  const rest = {
    'under prefixes that are not listed': branch.unlisted,
    'without a further prefix': branch.keys - branch.unlisted - sumOf(children, ({ keys }) => keys),
  };
  return (
    <ul class="tree">
      {children.map((child) => (
        <Row key={child.prefix} {...props} branch={child} />
      ))}
      {Object.entries(rest).map(
        ([label, keys]) =>
          keys > 0 && (
            <li key={label}>
              <div>
                <span />
                <i class="muted">{label}</i>
                <span class="muted">{countText(keys)}</span>
              </div>
            </li>
          ),
      )}
    </ul>
  );
}

function Row(props: BranchProps): VNode {
  const { branch, database } = props;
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
        <Share {...props} />
      </div>
      {isOpen && <Children {...props} />}
    </li>
  );
}

function Share({ branch, tree, earlier }: BranchProps): VNode {
  const { root } = tree;
  const growth = earlier && tree.growthOf(branch, earlier);
  return (
    <Progress label="Share of the data" share={root.bytes > 0 ? branch.bytes / root.bytes : branch.keys / root.keys}>
      {counted(branch.keys, 'key')}
      {root.bytes > 0 && `, ${sizeText(tree.estimate(branch.bytes))}`}
      {growth !== undefined && `, ${growth < 0 ? '−' : '+'}${sizeText(Math.abs(growth))}/s`}
    </Progress>
  );
}
