#!/bin/sh
# Runs after the package is installed or upgraded: "configure [OLD]" from dpkg, a count from rpm.
set -e
case "$1${2:+ upgrade}" in
'configure upgrade' | 2*) upgrade=yes ;;
*) upgrade= ;;
esac

if command -v systemd-sysusers >/dev/null; then
	systemd-sysusers entropy.conf
else
	for user in entropy entropy-worker; do
		getent passwd "$user" >/dev/null || useradd --system --home-dir "/var/lib/$user" --shell /usr/sbin/nologin "$user"
	done
fi

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
# Jobs run on: a worker that restarts finds them with its supervisor.
if [ -n "$upgrade" ]; then
	systemctl try-restart entropy-control.service entropy-standby.service entropy-worker.service
fi
