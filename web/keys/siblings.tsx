/** The siblings of a key side by side, and the ways to resolve them. */

import type { VNode } from 'preact';
import type { Words } from '../../src/console/api.ts';
import { characterStart } from '../lib/bytes.ts';
import { sizeText } from '../lib/format.ts';
import { bytesIn, isPart, lengthOf, type ReplyMap } from '../lib/replies.ts';
import { Bytes, Preview } from '../parts/bytes-view.tsx';
import { FormButton } from '../parts/dialog.tsx';
import { Note } from '../parts/layout.tsx';
import type { OpenKey } from './open-key.ts';

interface SiblingsProps {
  readonly open: OpenKey;
  /** The reply of KV.GET. */
  readonly versions: ReplyMap;
  onResolved(): void;
}

export function Siblings({ open, versions, onResolved }: SiblingsProps): VNode {
  const values = versions.list('values');
  const texts = values.map(bytesIn);
  const context = versions.bytes('context');
  const resolve = (command: Words): Promise<void> => open.change({ commands: [command] }).then(onResolved);
  const write = (value: string): Promise<void> => resolve(['KV.SET', open.key, context, value]);
  const { prefix, suffix } = commonEnds(texts);
  return (
    <>
      <header>
        <h3>{values.length} siblings</h3>
        <div class="actions">
          <FormButton
            label="Merge"
            isPrimary
            title="Replace the siblings with one value"
            verb="Save"
            fields={[{ label: 'Value', initial: values.some(isPart) ? '' : texts.join('\n'), isMultiline: true }]}
            submit={([value = '']) => write(value)}
          />
          <FormButton
            label="Discard all"
            title="Discard these siblings?"
            verb="Discard"
            isDangerous
            submit={() => resolve(['KV.DEL', open.key, context])}
          />
        </div>
      </header>
      <div class="siblings">
        {values.map((value, i) => (
          <article key={i} aria-label={`Sibling ${i + 1}`}>
            <header>
              <span class="muted">
                {i === 0 ? 'Newest' : `Sibling ${i + 1}`} · {sizeText(lengthOf(value))}
                {isPart(value) && ', of which the beginning is shown'}
              </span>
              {typeof value === 'string' && (
                <FormButton label="Keep" title="Keep only this sibling?" verb="Keep" submit={() => write(value)}>
                  <Preview value={value} />
                </FormButton>
              )}
            </header>
            <Difference bytes={bytesIn(value)} prefix={prefix} suffix={suffix} />
          </article>
        ))}
      </div>
      <Note>Resolving replaces only the siblings shown here. A value that is written meanwhile remains.</Note>
    </>
  );
}

/** The numbers of bytes with which all values begin and end. */
function commonEnds(values: readonly string[]): { prefix: number; suffix: number } {
  const [first = ''] = values;
  const shortest = values.reduce((least, { length }) => Math.min(least, length), Infinity);
  const isCommon = (at: number): boolean => values.every((value) => value.at(at) === first.at(at));
  let prefix = 0;
  while (prefix < shortest && isCommon(prefix)) prefix++;
  let suffix = 0;
  while (prefix + suffix < shortest && isCommon(-suffix - 1)) suffix++;
  // The common end must not begin in the middle of a character.
  while (suffix > 0 && /[\x80-\xbf]/.test(first.at(-suffix) ?? '')) suffix--;
  return { prefix: characterStart(first, prefix), suffix };
}

function Difference({ bytes, prefix, suffix }: { bytes: string; prefix: number; suffix: number }): VNode {
  const end = bytes.length - suffix;
  return (
    <pre class="value" tabIndex={0} aria-label="Value">
      <Bytes bytes={bytes.slice(0, prefix)} isMultiline />
      <mark>
        <Bytes bytes={bytes.slice(prefix, end)} isMultiline />
      </mark>
      <Bytes bytes={bytes.slice(end)} isMultiline />
    </pre>
  );
}
