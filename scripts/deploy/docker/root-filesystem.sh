#!/usr/bin/env bash
# Assembles the files of the container image: the executable, the C library and the CA certificates of this Debian host,
# and a user. The image has no shell. The caller must make 65532 the owner of var/lib/naru.
#
#   root-filesystem.sh EXECUTABLE x86_64|aarch64 FOLDER
set -euo pipefail
umask 022
executable=$1 triplet=$2-linux-gnu root=$3

case $2 in
  x86_64) loader=lib64/ld-linux-x86-64.so.2 ;;
  aarch64) loader=lib/ld-linux-aarch64.so.1 ;;
  *) echo "unsupported architecture: $2" >&2; exit 2 ;;
esac
# Debian's libc6-*-cross packages install the C library of another architecture in /usr/TRIPLET/lib.
libraries=/lib/$triplet
[ -e "$libraries/libc.so.6" ] || libraries=/usr/$triplet/lib

install -D -m 755 "$executable" "$root/usr/bin/naru"
install -D -m 755 "$libraries/${loader#*/}" "$root/$loader"
for name in libc.so.6 libdl.so.2 libm.so.6 libpthread.so.0 libresolv.so.2 libnss_dns.so.2 libnss_files.so.2; do
  install -D -m 755 "$libraries/$name" "$root/lib/$triplet/$name"
done
for file in etc/ssl/certs/ca-certificates.crt usr/share/doc/{libc6,ca-certificates}/copyright; do
  install -D -m 644 "/$file" "$root/$file"
done
install -D -m 644 "$(dirname "$0")/../../../LICENSE" "$root/usr/share/doc/naru/LICENSE"
echo 'naru:x:65532:65532::/var/lib/naru:/nonexistent' >"$root/etc/passwd"
echo 'naru:x:65532:' >"$root/etc/group"
printf 'passwd: files\ngroup: files\nhosts: files dns\n' >"$root/etc/nsswitch.conf"
mkdir -p "$root"/{dev,proc,var/lib}
mkdir -m 1777 "$root/tmp"
mkdir -m 700 "$root/var/lib/naru"
