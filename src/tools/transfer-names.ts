/** The names of the commands that bring data in and out. A file of its own, since every start reads it. */

const transferNames = ['import', 'export', 'compare', 'cutover'] as const;
export type TransferName = (typeof transferNames)[number];

export function isTransferName(word: string | undefined): word is TransferName {
  return transferNames.some((name) => name === word);
}
