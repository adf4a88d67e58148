/** A string, a page at a time. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { PAGE_BYTES } from '../../src/console/api.ts';
import { counted } from '../lib/format.ts';
import { useLoad } from '../lib/hooks.ts';
import { bytesIn, checked, numberIn, ReplyMap } from '../lib/replies.ts';
import { run } from '../lib/server.ts';
import { BytePager, ValueBlock } from '../parts/bytes-view.tsx';
import { FormButton } from '../parts/dialog.tsx';
import { Await } from '../parts/layout.tsx';
import type { Change } from './key-types.ts';
import type { OpenKey } from './open-key.ts';
import { Siblings } from './siblings.tsx';

const CHANGED = 'Another client has changed the value, so nothing was written. Reload the key to see it.';

interface StringPage {
  readonly offset: number;
  readonly length: number;
  readonly bytes: string;
  /** The reply of KV.GET. It is empty for a long string that cannot have siblings. */
  readonly versions: ReplyMap;
}

async function loadPage({ database, key, keepsSiblings }: OpenKey, wanted: number): Promise<StringPage> {
  const [size] = await run([['STRLEN', key]], { database });
  const length = numberIn(checked(size));
  const offset = wanted < length ? wanted : 0;
  const range = ['GETRANGE', key, String(offset), String(offset + PAGE_BYTES - 1)];
  // The causal context is read first, so that it never covers a newer value than the one shown.
  const commands = keepsSiblings || length <= PAGE_BYTES ? [['KV.GET', key], range] : [range];
  const replies = await run(commands, { database });
  return { offset, length, bytes: bytesIn(checked(replies.pop())), versions: new ReplyMap(replies.pop()) };
}

export function StringValue({ open, onResolved }: { open: OpenKey; onResolved(): void }): VNode {
  const [offset, setOffset] = useState(0);
  return (
    <Await loaded={useLoad(() => loadPage(open, offset), [open, offset])}>
      {(page) =>
        page.versions.list('values').length > 1 ? (
          <Siblings open={open} versions={page.versions} onResolved={onResolved} />
        ) : (
          <>
            <header>
              <h3>{counted(page.length, 'byte')}</h3>
              <Editors open={open} page={page} />
            </header>
            <ValueBlock bytes={page.bytes} />
            <BytePager offset={page.offset} length={page.length} onOffset={setOffset} />
          </>
        )
      }
    </Await>
  );
}

function Editors({ open, page: { offset, length, bytes, versions } }: { open: OpenKey; page: StringPage }): VNode {
  const { key, keepsSiblings } = open;
  const isWhole = length <= PAGE_BYTES;
  const replacement = (value: string): Change => {
    // SET would also replace a sibling that was written after the page was loaded.
    if (keepsSiblings) return { commands: [['KV.SET', key, versions.bytes('context'), value]] };
    return { commands: [['SET', key, value, ...(isWhole ? ['IFEQ', bytes] : ['XX']), 'KEEPTTL']], declined: CHANGED };
  };
  const overwritePage = ([value = '']: string[]): Promise<void> => {
    if (value.length !== bytes.length) {
      throw new Error(`The page must keep its length of ${counted(bytes.length, 'byte')}, but has ${value.length}.`);
    }
    const command = ['GETRANGE', key, String(offset), String(offset + PAGE_BYTES - 1)];
    return open.change({ commands: [['SETRANGE', key, String(offset), value]], guard: { key, command, reply: bytes } });
  };
  return (
    <div class="actions">
      {!isWhole && !keepsSiblings && (
        <FormButton
          label="Edit page"
          title="Edit this page of the value"
          verb="Save"
          fields={[{ label: 'Value', initial: bytes, isMultiline: true }]}
          submit={overwritePage}
        />
      )}
      <FormButton
        label={isWhole ? 'Edit' : 'Replace'}
        title={isWhole ? 'Edit the value' : 'Replace the whole value'}
        verb="Save"
        fields={[{ label: 'Value', initial: isWhole ? bytes : '', isMultiline: true }]}
        submit={([value = '']) => open.change(replacement(value))}
      />
    </div>
  );
}
