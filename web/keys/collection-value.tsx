/** A hash, list, set, sorted set or stream, a page at a time. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { Value, Words } from '../../src/console/api.ts';
import { counted } from '../lib/format.ts';
import { useLoad } from '../lib/hooks.ts';
import { bytesIn, isList, isPart, lengthOf, numberIn, pairsIn, ReplyMap } from '../lib/replies.ts';
import { call } from '../lib/server.ts';
import { BytePager, Preview, PREVIEW_BYTES, ValueBlock } from '../parts/bytes-view.tsx';
import { Dialog, FormButton, Opener } from '../parts/dialog.tsx';
import { Await, type Column, Pager, Table } from '../parts/layout.tsx';
import type { Collection, Element, Elements, KeyType } from './key-types.ts';
import type { OpenKey } from './open-key.ts';

const PAGE_ELEMENTS = 50;

/** A page has fewer elements if they are so long that it would exceed this size. */
const PAGE_TARGET_BYTES = 512 * 1024;

interface Props {
  readonly open: OpenKey;
  readonly collection: Collection;
}

async function loadPage({ open, collection }: Props, from: string): Promise<Elements & { total: number }> {
  const { database, key, bytes } = open;
  const { countCommand, countField } = collection;
  const counted = await call([countCommand, key], { database });
  const total = countField === undefined ? numberIn(counted) : new ReplyMap(counted).number(countField);
  const count = Math.max(1, Math.min(PAGE_ELEMENTS, Math.floor((PAGE_TARGET_BYTES * total) / (bytes || 1))));
  const { elements, next } = collection.parse(await call(collection.read(key, from, count), { database }), from, count);
  return { elements, next: elements.length >= total ? undefined : next, total };
}

export function CollectionValue({ type, ...props }: Props & { type: KeyType }): VNode {
  const { open, collection } = props;
  const [one, several] = collection.noun;
  const [idTitle, valueTitle] = collection.titles;
  // Cursors lead only forwards, so the page remembers where each earlier page began.
  const [starts, setStarts] = useState([collection.start]);
  const loaded = useLoad(() => loadPage(props, starts.at(-1) ?? collection.start), [open, starts]);
  const columns: Column<Element>[] = [
    { title: idTitle, cell: ({ id }) => <Cell value={id} /> },
    ...(valueTitle === undefined
      ? []
      : [
          {
            title: valueTitle,
            kind: 'wide',
            cell: (element) => <ValueCell {...props} element={element} />,
          } as Column<Element>,
        ]),
    { title: 'Actions', kind: 'actions', cell: (element) => <ElementActions {...props} element={element} /> },
  ];
  // The pager is also above the elements, so that the keyboard reaches it without passing all of them.
  const pager = (next: string | undefined): VNode => (
    <Pager
      onPrevious={starts.length > 1 ? () => setStarts(starts.slice(0, -1)) : undefined}
      onNext={next === undefined ? undefined : () => setStarts([...starts.filter((at) => at !== next), next])}
    >
      Page {starts.length}
    </Pager>
  );
  return (
    <Await loaded={loaded}>
      {({ elements, next, total }) => (
        <>
          <header>
            <h3>{counted(total, one, several)}</h3>
            <FormButton
              label={`Add ${one}`}
              title={`New ${one}`}
              verb="Add"
              fields={type.fields}
              submit={(values) => open.change(type.add(open.key, values))}
            />
          </header>
          {pager(next)}
          <Table columns={columns} rows={elements} identify={({ id }) => bytesIn(id)} empty="This page is empty." />
          {pager(next)}
        </>
      )}
    </Await>
  );
}

function ValueCell({ open, collection, element: { id, value } }: Props & { element: Element }): VNode {
  if (!isList(value)) {
    const command = collection.reread?.(open.key, bytesIn(id));
    return <Cell value={value} {...(command && { source: { database: open.database, command } })} />;
  }
  return (
    <dl class="pairs">
      {pairsIn(value).map(([field, content], i) => (
        <div key={i}>
          <dt>
            <Cell value={field} />
          </dt>
          <dd>
            <Cell value={content} />
          </dd>
        </div>
      ))}
    </dl>
  );
}

interface CellProps {
  readonly value: Value;
  /** The command that reads the value. Without it, only the first page of a long value can be shown. */
  readonly source?: { readonly database: number; readonly command: Words };
}

function Cell(props: CellProps): VNode {
  return (
    <>
      <Preview value={props.value} />{' '}
      {lengthOf(props.value) > PREVIEW_BYTES && (
        <Opener label="View">{(close) => <Viewer {...props} onClose={close} />}</Opener>
      )}
    </>
  );
}

function Viewer({ value, source, onClose }: CellProps & { onClose(): void }): VNode {
  const [offset, setOffset] = useState(0);
  const load = async (): Promise<Value> =>
    source === undefined || offset === 0 ? value : call(source.command, { database: source.database, offset });
  const isCut = isPart(value) && source === undefined;
  return (
    <Dialog title={`${isCut ? 'The beginning of ' : ''}${counted(lengthOf(value), 'byte')}`} onClose={onClose}>
      <Await loaded={useLoad(load, [offset])}>{(page) => <ValueBlock bytes={bytesIn(page)} />}</Await>
      {!isCut && <BytePager offset={offset} length={lengthOf(value)} onOffset={setOffset} />}
      <div class="actions">
        <button type="button" onClick={onClose}>
          Close
        </button>
      </div>
    </Dialog>
  );
}

function ElementActions({ open, collection, element }: Props & { element: Element }): VNode | null {
  // A command cannot name an element of whose id the page has only a part.
  if (isPart(element.id)) return null;
  const { editor, noun } = collection;
  const edited = editor && element[editor.part];
  return (
    <div class="actions">
      {editor && (
        <FormButton
          label={isPart(edited) ? 'Replace' : 'Edit'}
          title={`${isPart(edited) ? 'Replace' : 'Edit'} the ${editor.field.label.toLowerCase()}`}
          verb="Save"
          fields={[{ ...editor.field, initial: isPart(edited) ? '' : bytesIn(edited) }]}
          submit={([bytes = '']) => open.change(editor.change(open.key, element, bytes))}
        />
      )}
      <FormButton
        label="Remove"
        title={`Remove this ${noun[0]}?`}
        verb="Remove"
        isDangerous
        submit={() => open.change(collection.remove(open.key, element))}
      >
        <Preview value={element.id} />
      </FormButton>
    </div>
  );
}
