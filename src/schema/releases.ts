/** The releases with which this one must work. */

/** The releases, oldest first. `next` is the one being built. */
export const RELEASES = ['967697f', 'f7e18b6', '9acbb08', '53a3ffc2', 'c29f7863', 'faebcdce', 'next'] as const;

export type Release = (typeof RELEASES)[number];
