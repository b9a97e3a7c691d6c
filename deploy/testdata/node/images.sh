#!/bin/bash
# Builds a small image from this machine's files, for Docker, Podman and Apptainer.
set -euo pipefail
root=$(mktemp -d)
chmod 755 "$root"
mkdir "$root"/{etc,tmp,proc,sys,dev}
programs=(/bin/{sh,bash,cat,id,grep} /lib/*/lib{m,dl,rt,util,pthread,resolv}.so.?)
{ printf '%s\n' "${programs[@]}"; ldd "${programs[@]}" | grep -o '/[^ ]* '; } | tr -d ' ' | sort -u | xargs cp --parents -L -t "$root"
printf 'root:x:0:0::/root:/bin/sh\nresident:x:70:70::/:/bin/sh\n' >"$root/etc/passwd"
printf 'root:x:0:\nresident:x:70:\n' >"$root/etc/group"
for runtime in docker podman; do
	tar -C "$root" -c . | "$runtime" import - localhost/small
done
PATH=/opt/tools/apptainer/bin:$PATH apptainer --quiet build /srv/small.sif "$root"
