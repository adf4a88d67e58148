/** One key: its type, size and expiry time, what can be done with any key, and the view of its value. */

import type { VNode } from 'preact';
import { useEffect, useMemo, useRef } from 'preact/hooks';
import { durationText, sizeText } from '../lib/format.ts';
import { useLoad } from '../lib/hooks.ts';
import { bytesIn, checked, numberIn } from '../lib/replies.ts';
import { type KeyName, linkTo } from '../lib/route.ts';
import { run } from '../lib/server.ts';
import { Bytes, Preview } from '../parts/bytes-view.tsx';
import { FormButton } from '../parts/dialog.tsx';
import { Await, Badge, Note } from '../parts/layout.tsx';
import { CollectionValue } from './collection-value.tsx';
import { keepsSiblings, loadPolicies } from './find-keys.ts';
import { JsonValue } from './json-value.tsx';
import { JSON_TYPE, KEY_EXISTS, KEY_TYPES, typeLabel } from './key-types.ts';
import { applyChange, type OpenKey } from './open-key.ts';
import { StringValue } from './string-value.tsx';
import { SummaryValue } from './summary-value.tsx';

interface KeyFacts extends Pick<OpenKey, 'bytes' | 'keepsSiblings'> {
  readonly type: string;
  /** Not positive if the key does not expire. */
  readonly ttlMs: number;
}

async function loadFacts({ database, key }: KeyName): Promise<KeyFacts> {
  const commands = [
    ['TYPE', key],
    ['PTTL', key],
    ['MEMORY', 'USAGE', key],
  ];
  const [[type, ttl, usage], policies] = await Promise.all([run(commands, { database }), loadPolicies()]);
  return {
    type: bytesIn(checked(type)),
    ttlMs: numberIn(ttl),
    bytes: numberIn(usage),
    keepsSiblings: keepsSiblings(policies, key),
  };
}

interface KeyViewProps {
  readonly name: KeyName;
  /** The address of the list, which a phone does not show beside the key. */
  readonly back: string;
  /** The key was renamed, or deleted if there is no new name. */
  onMoved(key?: string): void;
  /** The key's siblings were replaced. */
  onResolved(): void;
}

export function KeyView({ name, back, ...listeners }: KeyViewProps): VNode {
  const loaded = useLoad(() => loadFacts(name), []);
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => heading.current?.focus(), []);
  return (
    <section class="card key" aria-label="Key">
      <a class="back" href={back}>
        ← All keys
      </a>
      <h2 ref={heading} tabIndex={-1}>
        {name.key === '' ? <Preview value="" /> : <Bytes bytes={name.key} />}
      </h2>
      <Await loaded={loaded}>
        {(facts) =>
          facts.type === 'none' ? (
            <Note>This key does not exist.</Note>
          ) : (
            <ExistingKey name={name} facts={facts} reload={loaded.reload} {...listeners} />
          )
        }
      </Await>
    </section>
  );
}

interface ExistingKeyProps extends Omit<KeyViewProps, 'back'> {
  readonly facts: KeyFacts;
  reload(): void;
}

function ExistingKey({ name, facts, reload, onMoved, onResolved }: ExistingKeyProps): VNode {
  const { database, key } = name;
  const { type, bytes, ttlMs } = facts;
  const open = useMemo(
    (): OpenKey => ({ ...name, ...facts, change: (change) => applyChange(database, change).then(reload) }),
    [facts],
  );
  const expire = ([seconds = '']: string[]): Promise<void> => {
    // EXPIRE would delete the key for a time that is not positive.
    if (!/^(?:[1-9]\d*)?$/.test(seconds)) throw new Error('Enter a whole number above 0, or nothing.');
    return open.change({ commands: [seconds === '' ? ['PERSIST', key] : ['EXPIRE', key, seconds]] });
  };
  const rename = async ([to = '']: string[]): Promise<void> => {
    await applyChange(database, { commands: [['RENAMENX', key, to]], declined: KEY_EXISTS });
    onMoved(to);
  };
  const remove = (): Promise<void> => applyChange(database, { commands: [['UNLINK', key]] }).then(() => onMoved());
  const ttlField = { label: 'Seconds', initial: ttlMs > 0 ? `${Math.ceil(ttlMs / 1000)}` : '', placeholder: 'never' };
  return (
    <>
      <header>
        <span class="muted">
          <Badge>{typeLabel(type)}</Badge> {bytes > 0 && `about ${sizeText(bytes)} · `}
          {ttlMs > 0 ? `expires in ${durationText(ttlMs / 1000)}` : 'does not expire'} ·{' '}
          <a href={linkTo('explain', name)}>Explain</a>
        </span>
        <div class="actions">
          <button type="button" onClick={reload}>
            Reload
          </button>
          <FormButton label="Expiry" title="Expire the key after" verb="Save" fields={[ttlField]} submit={expire} />
          <FormButton
            label="Rename"
            title="Rename the key"
            verb="Rename"
            fields={[{ label: 'New name', initial: key }]}
            submit={rename}
          />
          <FormButton label="Delete key" title="Delete this key?" verb="Delete" isDangerous submit={remove}>
            <Preview value={key} />
          </FormButton>
        </div>
      </header>
      <KeyValue key={type} type={type} open={open} onResolved={onResolved} />
    </>
  );
}

function KeyValue({ type, open, onResolved }: { type: string; open: OpenKey; onResolved(): void }): VNode {
  if (type === 'string') return <StringValue open={open} onResolved={onResolved} />;
  if (type === JSON_TYPE) return <JsonValue open={open} />;
  const known = KEY_TYPES.get(type);
  if (known?.summaryCommand !== undefined) return <SummaryValue open={open} command={known.summaryCommand} />;
  if (known?.collection === undefined) return <Note>The console cannot show the value of this type.</Note>;
  return <CollectionValue open={open} type={known} collection={known.collection} />;
}
