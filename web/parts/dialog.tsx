/** Dialogs, in which every change is entered or confirmed. */

import type { ComponentChildren, VNode } from 'preact';
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { useWork } from '../lib/hooks.ts';
import { BytesField, bytesOfDraft, type Draft, draftOf } from './bytes-field.tsx';
import { Problem } from './layout.tsx';

interface OpenerProps {
  readonly label: string;
  readonly style?: 'primary' | 'danger' | undefined;
  readonly children: (close: () => void) => VNode;
}

/** A button that opens a dialog. */
export function Opener({ label, style, children }: OpenerProps): VNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <button type="button" class={style} onClick={() => setOpen(true)}>
        {label}
      </button>
      {isOpen && children(() => setOpen(false))}
    </>
  );
}

export function Dialog(props: { title: string; onClose(): void; children: ComponentChildren }): VNode {
  const element = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => {
    const dialog = element.current;
    dialog?.showModal();
    // Closing returns the focus to the button that has opened the dialog.
    return () => dialog?.close();
  }, []);
  return (
    <dialog ref={element} aria-labelledby={id} onClose={() => props.onClose()}>
      <h2 id={id}>{props.title}</h2>
      {props.children}
    </dialog>
  );
}

export interface Field {
  readonly label: string;
  readonly initial?: string;
  readonly isMultiline?: boolean;
  readonly placeholder?: string;
}

export interface FormProps {
  readonly title: string;
  /** The label of the button that submits the form. */
  readonly verb: string;
  readonly isDangerous?: boolean;
  readonly fields?: readonly Field[];
  /** Shown above the fields. */
  readonly children?: ComponentChildren;
  /** Gets the bytes of each field. If it rejects, the dialog stays open and shows the error. */
  submit(values: string[]): Promise<unknown>;
}

export function FormDialog(props: FormProps & { onClose(): void }): VNode {
  const { title, verb, isDangerous = false, fields = [], children, submit, onClose } = props;
  const [drafts, setDrafts] = useState<ReadonlyMap<string, Draft>>(new Map());
  const work = useWork();
  const draftFor = ({ label, initial = '', isMultiline }: Field): Draft =>
    drafts.get(label) ?? draftOf(initial, isMultiline);
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    work.start(async () => {
      await submit(fields.map((field) => bytesOfDraft(draftFor(field))));
      onClose();
    });
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) onSubmit(event);
  };
  return (
    <Dialog title={title} onClose={onClose}>
      <form onSubmit={onSubmit} onKeyDown={onKeyDown}>
        {children}
        {fields.map((field) => (
          <BytesField
            key={field.label}
            {...field}
            draft={draftFor(field)}
            onDraft={(draft) => setDrafts(new Map(drafts).set(field.label, draft))}
          />
        ))}
        <Problem error={work.error} />
        <div class="actions">
          <button type="button" onClick={onClose}>
            Cancel
          </button>
          <button type="submit" class={isDangerous ? 'primary danger' : 'primary'} aria-disabled={work.isBusy}>
            {verb}
          </button>
        </div>
      </form>
    </Dialog>
  );
}

/** A button that opens a form. */
export function FormButton({ label, isPrimary, ...form }: FormProps & { label: string; isPrimary?: boolean }): VNode {
  const style = isPrimary === true ? 'primary' : form.isDangerous === true ? 'danger' : undefined;
  return (
    <Opener label={label} style={style}>
      {(close) => <FormDialog {...form} onClose={close} />}
    </Opener>
  );
}
