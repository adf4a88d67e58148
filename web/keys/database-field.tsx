import type { VNode } from 'preact';

export function DatabaseField(props: { database: number; onDatabase(database: number): void }): VNode {
  return (
    <label class="muted">
      Database{' '}
      <input
        type="number"
        min={0}
        value={props.database}
        onChange={({ currentTarget }) => props.onDatabase(Math.max(0, Math.trunc(currentTarget.valueAsNumber) || 0))}
      />
    </label>
  );
}
