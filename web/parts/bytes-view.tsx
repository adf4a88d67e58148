/** Shows keys and values. They only ever become text nodes, never markup. */

import type { VNode } from 'preact';
import { useMemo } from 'preact/hooks';
import { PAGE_BYTES, type Value } from '../../src/console/api.ts';
import { characterStart, piecesOf } from '../lib/bytes.ts';
import { countText, sizeText } from '../lib/format.ts';
import { bytesIn, lengthOf } from '../lib/replies.ts';
import { type KeyName, linkTo } from '../lib/route.ts';
import { Pager } from './layout.tsx';

export const PREVIEW_BYTES = 200;

export function Bytes({ bytes, isMultiline = false }: { bytes: string; isMultiline?: boolean }): VNode {
  const pieces = useMemo(() => piecesOf(bytes, isMultiline), [bytes, isMultiline]);
  return (
    <bdi class="bytes">
      {pieces.map(({ text, isEscape }) => (isEscape ? <span class="escape">{text}</span> : text))}
    </bdi>
  );
}

/** The beginning of a value, for a list or a table. */
export function Preview({ value }: { value: Value | undefined }): VNode {
  const bytes = bytesIn(value);
  const length = lengthOf(value);
  if (length === 0) return <i class="muted">empty</i>;
  if (length <= PREVIEW_BYTES) return <Bytes bytes={bytes} />;
  return (
    <span>
      <Bytes bytes={bytes.slice(0, characterStart(bytes, PREVIEW_BYTES))} />
      <span class="muted"> … {sizeText(length)}</span>
    </span>
  );
}

export function KeyLink({ name }: { name: KeyName }): VNode {
  return (
    <a href={linkTo('keys', name)}>
      <Preview value={name.key} />
      {name.database !== 0 && <span class="muted"> in database {name.database}</span>}
    </a>
  );
}

export function ValueBlock({ bytes }: { bytes: string }): VNode {
  return (
    <pre class="value" tabIndex={0} aria-label="Value">
      {bytes === '' ? <i class="muted">empty</i> : <Bytes bytes={bytes} isMultiline />}
    </pre>
  );
}

interface BytePagerProps {
  readonly offset: number;
  readonly length: number;
  onOffset(offset: number): void;
}

/** Turns the pages of a long string. */
export function BytePager({ offset, length, onOffset }: BytePagerProps): VNode {
  const end = Math.min(length, offset + PAGE_BYTES);
  return (
    <Pager
      onPrevious={offset > 0 ? () => onOffset(offset - PAGE_BYTES) : undefined}
      onNext={end < length ? () => onOffset(end) : undefined}
    >
      <label>
        Page{' '}
        <input
          type="number"
          aria-label="Page"
          min={1}
          value={offset / PAGE_BYTES + 1}
          onChange={({ currentTarget: { valueAsNumber } }) => {
            const wanted = (Math.trunc(valueAsNumber) - 1) * PAGE_BYTES;
            if (wanted >= 0 && wanted < length) onOffset(wanted);
          }}
        />{' '}
        of {countText(Math.ceil(length / PAGE_BYTES))}
      </label>
    </Pager>
  );
}
