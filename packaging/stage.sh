#!/bin/sh
# Usage: stage.sh FOLDER
#
# Builds this checkout and puts the program into FOLDER, with the runtime dependencies that package-lock.json names.
set -eu

target=${1:?usage: stage.sh FOLDER}
root=$(cd "$(dirname "$0")/.." && pwd)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

(cd "$root" && npm pack --loglevel=error --pack-destination "$scratch" >/dev/null)
mkdir -p "$target"
tar -xzf "$scratch"/kvorum-*.tgz -C "$target" --strip-components=1 --no-same-owner
cp "$root/package-lock.json" "$target/"
# Native modules come as prebuilt packages, so no install script is needed.
(cd "$target" && npm ci --omit=dev --ignore-scripts --no-audit --no-fund --loglevel=error)
rm "$target/package-lock.json"
chmod 755 "$target/dist/src/main.js"
