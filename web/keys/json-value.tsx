/** A JSON document, or the part of it that a path selects. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { Value, Words } from '../../src/console/api.ts';
import { bytesOf } from '../lib/bytes.ts';
import { useLoad } from '../lib/hooks.ts';
import { bytesIn, isPart, lengthOf } from '../lib/replies.ts';
import { call } from '../lib/server.ts';
import { BytePager, Preview, ValueBlock } from '../parts/bytes-view.tsx';
import { FormButton } from '../parts/dialog.tsx';
import { Await, Note } from '../parts/layout.tsx';
import { indented, onlyMatch } from './json-text.ts';
import type { OpenKey } from './open-key.ts';

const ROOT = '$';

interface Selection {
  readonly path: string;
  readonly offset: number;
}

interface Selected extends Selection {
  readonly command: Words;
  readonly reply: Value;
}

async function select({ database, key }: OpenKey, { path, offset }: Selection): Promise<Selected> {
  // Without a path, the node sends the stored text and does not have to parse it.
  const command = path === ROOT ? ['JSON.GET', key] : ['JSON.GET', key, path];
  return { path, offset, command, reply: await call(command, { database, offset }) };
}

export function JsonValue({ open }: { open: OpenKey }): VNode {
  const [text, setText] = useState(ROOT);
  const [selection, setSelection] = useState<Selection>({ path: ROOT, offset: 0 });
  const loaded = useLoad(() => select(open, selection), [open, selection]);
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    const path = bytesOf(text.trim());
    setSelection({ path: path.startsWith(ROOT) ? path : `$.${path}`.replace(/^\$\.(?=[.[]|$)/, ROOT), offset: 0 });
  };
  return (
    <>
      <header>
        <form class="row" onSubmit={onSubmit}>
          <input
            type="text"
            class="code"
            aria-label="JSONPath"
            value={text}
            spellcheck={false}
            autocapitalize="off"
            onInput={({ currentTarget }) => setText(currentTarget.value)}
          />
          <button type="submit">Select</button>
        </form>
        {loaded.value && loaded.error === undefined && <Editors open={open} selected={loaded.value} />}
      </header>
      <Await loaded={loaded}>
        {(selected) => {
          const { path, offset, reply } = selected;
          if (!isPart(reply)) return <ValueBlock bytes={indented(editableIn(selected) ?? bytesIn(reply))} />;
          return (
            <>
              <Note>This value is too long to edit as a whole. Select a part of it with a path.</Note>
              <ValueBlock bytes={reply.part} />
              <BytePager
                offset={offset}
                length={lengthOf(reply)}
                onOffset={(at) => setSelection({ path, offset: at })}
              />
            </>
          );
        }}
      </Await>
    </>
  );
}

/** Returns the selected JSON if it is one complete value. */
function editableIn({ path, reply }: Selected): string | undefined {
  if (typeof reply !== 'string') return undefined;
  return path === ROOT ? reply : onlyMatch(reply);
}

function Editors({ open, selected }: { open: OpenKey; selected: Selected }): VNode {
  const { key } = open;
  const { path, command, reply } = selected;
  const json = editableIn(selected);
  const isMissing = path !== ROOT && reply === '[]';
  const change = (words: Words, declined: string): Promise<void> =>
    open.change({ commands: [words], guard: { key, command, reply }, declined });
  return (
    <div class="actions">
      {(json !== undefined || isMissing) && (
        <FormButton
          label={isMissing ? 'Add' : 'Edit'}
          title={isMissing ? 'Add a value at this path' : 'Edit the JSON'}
          verb="Save"
          fields={[{ label: 'Value', initial: indented(json ?? ''), isMultiline: true }]}
          submit={([value = '']) => change(['JSON.SET', key, path, value], 'The parent of this path does not exist.')}
        />
      )}
      {json !== undefined && path !== ROOT && (
        <FormButton
          label="Remove"
          title="Remove the value at this path?"
          verb="Remove"
          isDangerous
          submit={() => change(['JSON.DEL', key, path], 'The path does not exist.')}
        >
          <Preview value={path} />
        </FormButton>
      )}
    </div>
  );
}
