#!/bin/sh
# Usage: build.sh [FOLDER]
#
# Builds the Debian package for this machine's architecture, and puts it into FOLDER (default: the current one).
set -eu

output=$(cd "${1:-.}" && pwd)
packaging=$(cd "$(dirname "$0")/.." && pwd)
if ! command -v dpkg-buildpackage >/dev/null || ! command -v dh >/dev/null; then
  echo "Building the package needs debhelper: apt-get install debhelper" >&2
  exit 1
fi
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
source=$scratch/kvorum

sh "$packaging/stage.sh" "$source/program"
cp -R "$packaging/debian" "$source/debian"
cp "$packaging/kvorum.service" "$source/debian/"
cp "$packaging/kvorum.conf" "$source/"
cp "$source/program/LICENSE" "$source/debian/copyright"

version=$(cd "$source/program" && node -p 'require("./package.json").version')
cat >"$source/debian/changelog" <<END
kvorum ($version) unstable; urgency=medium

  * Version $version.

 -- $(sed -n 's/^Maintainer: //p' "$source/debian/control")  $(date -R)
END

# Node.js may come from outside apt, so build dependencies are not checked.
(cd "$source" && dpkg-buildpackage --build=binary --no-sign --no-check-builddeps >&2)
cp "$scratch"/kvorum_*.deb "$output/"
echo "$output/$(basename "$scratch"/kvorum_*.deb)"
