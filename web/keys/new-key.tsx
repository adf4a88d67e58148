/** The dialog that creates a key of any type. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { call } from '../lib/server.ts';
import { FormDialog } from '../parts/dialog.tsx';
import { KEY_EXISTS, KEY_TYPES } from './key-types.ts';
import { applyChange } from './open-key.ts';

interface NewKeyProps {
  readonly database: number;
  onCreated(key: string): void;
  onClose(): void;
}

export function NewKey({ database, onCreated, onClose }: NewKeyProps): VNode | null {
  const [name, setName] = useState('string');
  const type = KEY_TYPES.get(name);
  if (type === undefined) return null;
  const submit = async ([key = '', ...values]: string[]): Promise<void> => {
    if ((await call(['EXISTS', key], { database })) !== 0) throw new Error(KEY_EXISTS);
    await applyChange(database, type.add(key, values));
    onCreated(key);
  };
  const fields = [{ label: 'Key' }, ...type.fields];
  return (
    <FormDialog title="New key" verb="Create" fields={fields} submit={submit} onClose={onClose}>
      <label class="field">
        Type
        <select value={name} onChange={({ currentTarget }) => setName(currentTarget.value)}>
          {[...KEY_TYPES].map(([each, { label }]) => (
            <option key={each} value={each}>
              {label}
            </option>
          ))}
        </select>
      </label>
    </FormDialog>
  );
}
