/** Builds real images with Buildah, which needs no daemon and changes nothing outside its folder. */

import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { resolve } from 'node:path';
import { ROOT } from '../check/steps.ts';
import { debianRoot } from '../guest/debian-root.ts';
import { baseImage, CONTAINERFILE } from '../packages/containerfile.ts';
import { scratch } from '../support/scratch.ts';

/** The image that holds the namespaces of each pod. By default, containerd would pull it. */
export const PAUSE_IMAGE = 'registry.invalid/pause:1';

/**
 * The base takes the name that the Containerfile asks for, so that file is built unchanged. It gets this machine's npm,
 * registry and authorities, since the first stage installs packages. Like the real one, it has no manuals or translations.
 */
const BUILD = `
  buildah() { command buildah --root "$STORE/root" --runroot "$STORE/run" --storage-driver vfs "$@"; }
  base=$(buildah from scratch)
  buildah copy $base "$DEBIAN" /
  buildah copy $base "$(dirname "$(realpath "$(command -v npm)")")/.." /usr/local/lib/node_modules/npm
  root=$(buildah mount $base)
  ln -s ../lib/node_modules/npm/bin/npm-cli.js "$root/usr/local/bin/npm"
  for folder in var/lib/apt/lists usr/share/locale usr/share/doc usr/share/man; do rm -r "\${root:?}/$folder"; done
  authorities=/etc/ssl/certs/ca-certificates.crt
  buildah copy $base $authorities $authorities
  buildah config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin --env NODE_EXTRA_CA_CERTS=$authorities \\
    --env "npm_config_registry=$(npm config get registry)" $base
  buildah commit --rm $base "$BASE_IMAGE"
  buildah build --isolation chroot --pull-never --format docker --file "$CONTAINERFILE" --tag "$IMAGE" .
  rm -f "$FOLDER/kvorum.tar"
  buildah push "$IMAGE" "docker-archive:$FOLDER/kvorum.tar:$IMAGE"

  pause=$(buildah from scratch)
  buildah copy $pause /bin/busybox /busybox
  buildah config --entrypoint '["/busybox", "sleep", "inf"]' --user 65535 $pause
  buildah commit --rm $pause "docker-archive:$FOLDER/pause.tar:$PAUSE_IMAGE"`;

/** Writes the image of this checkout and the pause image into the folder, as archives, unless it has them. It needs the registries. */
export function buildImages(image: string, folder: string): void {
  if (existsSync(`${folder}/pause.tar`)) return;
  mkdirSync(folder, { recursive: true });
  const env = {
    ...process.env,
    STORE: scratch(),
    DEBIAN: debianRoot(['nodejs']),
    BASE_IMAGE: baseImage,
    CONTAINERFILE,
    IMAGE: image,
    PAUSE_IMAGE,
    FOLDER: resolve(folder),
  };
  console.log(`building ${image}`);
  execFileSync('sh', ['-ec', BUILD], { cwd: ROOT, env, encoding: 'utf8', stdio: 'pipe' });
}
