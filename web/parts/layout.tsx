/** The building blocks of every page. */

import type { ComponentChildren, VNode } from 'preact';
import { percentText } from '../lib/format.ts';
import type { Loaded } from '../lib/hooks.ts';

interface Children {
  readonly children?: ComponentChildren;
}

export function Card({ title, actions, children }: Children & { title: string; actions?: ComponentChildren }): VNode {
  return (
    <section class="card" aria-label={title}>
      <header>
        <h2>{title}</h2>
        <div class="actions">{actions}</div>
      </header>
      {children}
    </section>
  );
}

export function Problem({ error }: { error: string | undefined }): VNode | null {
  return error === undefined ? null : (
    <p class="problem" role="alert">
      {error}
    </p>
  );
}

export function Note({ children }: Children): VNode {
  return <p class="note">{children}</p>;
}

/** Shows a loaded value, or why there is none. */
export function Await<T>({
  loaded,
  children,
}: {
  loaded: Loaded<T>;
  children: (value: T) => ComponentChildren;
}): VNode {
  const { value, error } = loaded;
  return (
    <>
      <Problem error={error} />
      {value === undefined ? error === undefined && <Note>Loading…</Note> : children(value)}
    </>
  );
}

export type Tone = 'good' | 'warn' | 'bad' | 'plain';

export function Badge({ tone = 'plain', children }: Children & { tone?: Tone }): VNode {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function Progress({ label, share, children }: Children & { label: string; share: number }): VNode {
  return (
    <span class="progress">
      <progress aria-label={label} value={share} />
      <span>{children ?? percentText(share)}</span>
    </span>
  );
}

/** Labelled figures in a row. */
export function Figures({ figures }: { figures: Readonly<Record<string, ComponentChildren>> }): VNode {
  return (
    <dl class="figures">
      {Object.entries(figures).map(([name, figure]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{figure}</dd>
        </div>
      ))}
    </dl>
  );
}

export interface Column<Row> {
  readonly title: string;
  /** A `wide` column wraps, and has a line of its own on a phone. The title of `actions` is only read aloud. */
  readonly kind?: 'number' | 'wide' | 'actions';
  cell(row: Row): ComponentChildren;
}

interface TableProps<Row> {
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  /** The text that is shown if there are no rows. */
  readonly empty?: string;
  /** Needed if rows have state, such as an open dialog, and may change their order meanwhile. */
  readonly identify?: (row: Row) => string;
}

export function Table<Row>({ columns, rows, empty, identify }: TableProps<Row>): VNode {
  if (rows.length === 0) return <Note>{empty}</Note>;
  return (
    <div class="table">
      <table>
        <thead>
          <tr>
            {columns.map(({ title, kind }) => (
              <th key={title} scope="col" class={kind}>
                <span class={kind === 'actions' ? 'unseen' : undefined}>{title}</span>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, i) => (
            <tr key={identify?.(row) ?? i}>
              {columns.map((column) => (
                <td key={column.title} class={column.kind} data-title={column.title}>
                  {column.cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

interface PagerProps extends Children {
  /** Undefined if there is no such page. */
  readonly onPrevious: (() => void) | undefined;
  readonly onNext: (() => void) | undefined;
}

export function Pager({ onPrevious, onNext, children }: PagerProps): VNode | null {
  if (onPrevious === undefined && onNext === undefined) return null;
  // A disabled button would lose the keyboard's focus.
  return (
    <div class="pager">
      <button type="button" aria-disabled={onPrevious === undefined} onClick={() => onPrevious?.()}>
        Previous
      </button>
      <span>{children}</span>
      <button type="button" aria-disabled={onNext === undefined} onClick={() => onNext?.()}>
        Next
      </button>
    </div>
  );
}
