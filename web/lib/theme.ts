/** The page is light or dark like the system, unless the user has chosen. */

const STORED = 'theme';

export function restoreTheme(): void {
  document.documentElement.style.colorScheme = localStorage.getItem(STORED) ?? '';
}

export function toggleTheme(): void {
  const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
  if (localStorage.getItem(STORED) === null) localStorage.setItem(STORED, system === 'dark' ? 'light' : 'dark');
  else localStorage.removeItem(STORED);
  restoreTheme();
}

export const DOWN_COLOR = '#e5484d';

/** These are legible on both backgrounds. */
const NODE_COLORS = ['#4c7df0', '#14a88b', '#e2992b', '#a368e8', '#2aa9d2', '#d965ab', '#8aa832', '#8b7d6b'];

export function colorOf(member: number): string {
  return NODE_COLORS[(Math.max(1, member) - 1) % NODE_COLORS.length] ?? '';
}
