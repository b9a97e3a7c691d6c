#!/bin/sh
# Runs before the package is removed ("remove" from dpkg, 0 from rpm) or upgraded. Jobs that
# run go on to their end; their results wait in the worker's directory.
set -e
case "$1" in
remove | 0) ;;
*) exit 0 ;;
esac
[ -d /run/systemd/system ] || exit 0
systemctl disable --now entropy-worker.service entropy-standby.service entropy-control.service
