/** A field for any bytes. It holds plain text, or text with escapes if the bytes need them or the user asks. */

import type { VNode } from 'preact';
import { useId } from 'preact/hooks';
import { bytesOf, escaped, isPlainText, textOf, unescaped } from '../lib/bytes.ts';

export interface Draft {
  readonly text: string;
  readonly hasEscapes: boolean;
}

export function draftOf(bytes: string, isMultiline = false): Draft {
  const hasEscapes = !isPlainText(bytes, isMultiline);
  return { text: hasEscapes ? escaped(bytes) : textOf(bytes), hasEscapes };
}

/** Throws if an escape is invalid. */
export function bytesOfDraft({ text, hasEscapes }: Draft): string {
  return hasEscapes ? unescaped(text) : bytesOf(text);
}

/** The same bytes in the other notation. Bytes that plain text cannot hold keep their escapes. */
function toggled(draft: Draft, isMultiline: boolean): Draft {
  if (!draft.hasEscapes) return { text: escaped(bytesOf(draft.text)), hasEscapes: true };
  try {
    return draftOf(unescaped(draft.text), isMultiline);
  } catch {
    return { ...draft, hasEscapes: false };
  }
}

interface BytesFieldProps {
  readonly label: string;
  readonly draft: Draft;
  readonly isMultiline?: boolean;
  readonly placeholder?: string;
  onDraft(draft: Draft): void;
}

export function BytesField({ label, draft, isMultiline = false, placeholder, onDraft }: BytesFieldProps): VNode {
  const id = useId();
  const common = {
    id,
    class: 'code',
    value: draft.text,
    placeholder,
    spellcheck: false,
    autocomplete: 'off',
    autocapitalize: 'off',
    onInput: ({ currentTarget }: { currentTarget: { value: string } }) =>
      onDraft({ ...draft, text: currentTarget.value }),
  } as const;
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {isMultiline ? <textarea rows={7} {...common} /> : <input type="text" {...common} />}
      <label class="toggle" title="Write any byte as \xNN, and a backslash as \\">
        <input
          type="checkbox"
          aria-label={`Escapes in ${label}`}
          checked={draft.hasEscapes}
          onChange={() => onDraft(toggled(draft, isMultiline))}
        />
        \x escapes
      </label>
    </div>
  );
}
